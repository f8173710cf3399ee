package brokertest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"testing"
)

// ClusterStatus is a node's answer to GET /api/cluster.
type ClusterStatus struct {
	Cluster, Node, Role, Leader string
	Term, Committed             uint64
	Ready                       bool
	Waiting                     string
	MayFail                     int    `json:"may_fail"`
	MayStop                     bool   `json:"may_stop"`
	LeaderChanges               uint64 `json:"leader_changes"`
	Members                     []MemberStatus
	Groups                      []GroupStatus
}

// MemberStatus is one member in a [ClusterStatus].
type MemberStatus struct {
	Name, ID, Role string
	Up             bool
	CaughtUp       bool `json:"caught_up"`
	Lag            uint64
	Differs        []string
}

// checkVoter returns an error unless the named node is a voter that has caught up, and has replaced its former self if it was emptied.
func (s ClusterStatus) checkVoter(name string) error {
	found := slices.DeleteFunc(slices.Clone(s.Members), func(m MemberStatus) bool { return m.Name != name })
	if len(found) != 1 || !found[0].Up || !found[0].CaughtUp || found[0].Role != "leader" && found[0].Role != "follower" {
		return fmt.Errorf("node %s sees node %s as %+v", s.Node, name, found)
	}
	return nil
}

// checkFollows returns an error unless the node is a ready voter that agrees with the leader's view.
func (n *Node) checkFollows(leader ClusterStatus) error {
	own, err := n.TryStatus()
	if err != nil {
		return err
	}
	if own.Leader != leader.Node || own.Term != leader.Term || own.Role != "leader" && own.Role != "follower" {
		return fmt.Errorf("node %s is a %s and sees leader %q in term %d", n.Name, own.Role, own.Leader, own.Term)
	}
	return n.Probe("ready")
}

// Status returns the node's view of its cluster.
func (n *Node) Status(t testing.TB) ClusterStatus {
	t.Helper()
	status, err := n.TryStatus()
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// TryStatus is like Status, for a node that may not answer.
func (n *Node) TryStatus() (status ClusterStatus, err error) {
	err = n.Request(http.MethodGet, "/api/cluster", nil, &status)
	return status, err
}

// Probe asks the probe "live", "ready", "leader" or "may-stop", and returns nil if it succeeds.
func (n *Node) Probe(name string) error {
	return exchange(&http.Transport{}, http.MethodGet, n.API+"/health/"+name, nil, nil)
}

// Request calls the management API through the node's control socket, which needs no user. Body and reply are JSON, and may be nil.
// Any status but a success is an error.
func (n *Node) Request(method, path string, body, reply any) error {
	dir, err := os.Open(n.Dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	socket := fmt.Sprintf("/proc/self/fd/%d/control.sock", dir.Fd()) // the folder's own path may be too long for a socket address
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	return exchange(&http.Transport{DialContext: dial}, method, "http://"+n.Name+path, body, reply)
}

// exchange makes one request on a connection of its own.
func exchange(transport *http.Transport, method, url string, body, reply any) error {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequest(method, url, &content)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := (&http.Client{Transport: transport, Timeout: Timeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, bytes.TrimSpace(answer))
	case reply != nil:
		return json.Unmarshal(answer, reply)
	}
	return nil
}
