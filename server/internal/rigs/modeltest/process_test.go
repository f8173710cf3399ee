package modeltest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// process is the broker under test. In a cluster it is the leader.
type process struct {
	broker   *brokertest.Broker
	running  atomic.Pointer[brokertest.Broker] // the same, for the watchdog
	dir      string
	folders  int
	settings []string
	entries  []entry
	turn     int // counts the uses of entries
}

// entry has the addresses at which clients reach one node.
type entry struct {
	amqp, api, mqtt string
	broker          *brokertest.Broker
}

// entry returns the node for the next connection or request. The nodes of a cluster take turns.
func (r *run) entry() entry {
	r.turn++
	return r.entries[r.turn%len(r.entries)]
}

// client returns a client for the next request. It asks for no compression, which would only cost CPU time.
func (r *run) client(user, password string) apitest.Client {
	client := apitest.Client{URL: r.entry().api, HTTP: http.Client{Timeout: brokertest.Timeout}}
	return client.As(user, password).WithHeader("Accept-Encoding", "identity")
}

// fixedFlags turn off the login back-off, and the alarms, which depend on the machine.
var fixedFlags = []string{"--login-wait", "0", "--memory-limit", "0", "--disk-free-limit", "0", "--cluster-handover-wait", "0"}

var announcements = regexp.MustCompile(`(?s)listening on (127[\d.:]+).*management API on (http://[\d.:]+).*MQTT on ([\d.:]+)\n`)

func (r *run) startFirst() {
	if r.clusterTest != nil {
		r.startCluster()
		return
	}
	r.settings = []string{
		"--segment-size", fmt.Sprint(segmentBytes), "--retain-bytes", fmt.Sprint(historyBytes), "--sync", pick(r, "disk", "os"),
		"--checkpoint-every", pick(r, "20ms", "100ms", brokertest.Never), "--direct-writes", pick(r, "auto", "always"),
	}
	r.plan("serve %s", strings.Join(r.settings, " "))
	r.start(r.newFolder())
	if r.oneIn(2) && r.beforeStart == nil && r.script == nil {
		r.plan("start a follower on an empty folder")
		r.follow(r.newFolder())
	}
}

func (r *run) newFolder() string {
	r.folders++
	return filepath.Join(r.root, fmt.Sprint(r.folders))
}

// start starts a broker on a data folder. The previous one must have ended. In a cluster, another node takes over instead.
func (r *run) start(dir string) {
	if r.cluster != nil {
		r.findLeader()
		return
	}
	if r.beforeStart != nil {
		r.must(r.beforeStart(dir))
	}
	ports := []string{"--http", "127.0.0.1:0", "--mqtt", "127.0.0.1:0", "--stomp", "127.0.0.1:0", "--stream", "127.0.0.1:0"}
	var err error
	r.dir = dir
	r.broker, err = brokertest.Launch(r.binary, dir, slices.Concat(ports, fixedFlags, r.settings, r.flags)...)
	r.must(err)
	r.running.Store(r.broker)
	r.within(brokertest.Timeout, func() string {
		found := announcements.FindStringSubmatch(r.broker.Stdout.String())
		if found == nil {
			return "the broker has not announced its ports"
		}
		r.entries = []entry{{amqp: found[1], api: found[2], mqtt: found[3], broker: r.broker}}
		return ""
	})
}

// stop stops the broker cleanly, while its clients are connected.
func (r *run) stop() {
	r.expectClosing()
	stop := r.broker.Stop
	if r.cluster != nil {
		stop = r.giveUpLeader().Stop
	}
	r.expect("exit code of a clean stop", stop(), 0)
	r.ended()
}

// expectClosing lets the clients close their sockets as soon as the broker closes its own.
func (r *run) expectClosing() {
	for name, d := range r.devices {
		if r.ends(name.host) {
			go d.closeWithBroker()
		}
	}
	for c, host := range r.peers {
		if r.ends(host) {
			go closeWithBroker(c)
			delete(r.peers, c)
		}
	}
}

func (r *run) kill() {
	if r.cluster != nil {
		r.giveUpLeader().Kill()
	} else {
		r.broker.Kill()
	}
	r.ended()
}

func (r *run) ended() {
	r.closeClients(r.ends)
	if r.reportedError() {
		r.failf("the broker has reported an error")
	}
}

// logs returns the stderr of the broker, or of each node.
func (r *run) logs() (all []string) {
	if r.cluster != nil {
		for _, n := range r.cluster.Nodes {
			all = append(all, n.Log())
		}
	} else if r.broker != nil {
		all = append(all, r.broker.Stderr.String())
	}
	return all
}

func (r *run) reportedError() bool {
	return slices.ContainsFunc(r.logs(), func(log string) bool {
		return brokertest.ProcessFault(log) != "" || slices.ContainsFunc(strings.Split(log, "\n"), r.isUnexpectedError)
	})
}

// abandon kills the broker if it runs, and closes all connections to it.
func (r *run) abandon() {
	if r.cluster != nil {
		r.cluster.Kill()
	} else if r.broker != nil {
		r.broker.Kill()
	}
	r.closeClients(func(string) bool { return true })
}

// closeClients closes the connections to some virtual hosts.
func (r *run) closeClients(of func(host string) bool) {
	for host, c := range r.connections {
		if of(host) {
			_ = c.socket.Close()
			delete(r.connections, host)
		}
	}
	for name, d := range r.devices {
		if of(name.host) {
			_ = d.Close()
			delete(r.devices, name)
		}
	}
	for c, host := range r.peers {
		if of(host) {
			r.cut(c)
		}
	}
	maps.DeleteFunc(r.receivers, func(_ model.Seq, rc *receiver) bool { return of(rc.host) })
	maps.DeleteFunc(r.readers, func(_ model.Seq, rd *reader) bool { return of(rd.host) })
}

// output returns the end of each log.
func (r *run) output() string {
	var ends []string
	for _, log := range r.logs() {
		lines := strings.SplitAfter(log, "\n")
		ends = append(ends, strings.Join(lines[max(0, len(lines)-20):], ""))
	}
	return strings.Join(ends, "\n")
}

// command runs a command of millrace that must succeed.
func (r *run) command(args ...string) {
	if out, stderr, err := r.runCommand(args...); err != nil {
		r.failf("millrace %s: %v\n%s%s", strings.Join(args, " "), err, out, stderr)
	}
}

func (r *run) runCommand(args ...string) (stdout, stderr []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*brokertest.Timeout)
	defer cancel()
	var messages bytes.Buffer
	c := exec.CommandContext(ctx, r.binary, args...)
	c.Stderr = &messages
	stdout, err = c.Output()
	return stdout, messages.Bytes(), err
}

// adminURL returns the address of the API, with the administrator's login.
func (r *run) adminURL() string {
	return strings.Replace(r.entry().api, "//", fmt.Sprintf("//%s:%[1]s@", model.Admin), 1)
}

// verify checks the log of the stopped broker, and the index against it.
func (r *run) verify() { r.command("log", "verify", "--data", r.dir) }

// object is a JSON object.
type object = map[string]any

// path joins the parts of a path of the API.
func path(parts ...string) string {
	escaped := make([]string, len(parts))
	for i, part := range parts {
		escaped[i] = url.PathEscape(part)
	}
	return strings.Join(escaped, "/")
}

// request asks the API, and decodes the answer into reply unless that is nil. It returns the broker's refusal, or "" on success.
func (r *run) request(method, path string, body, reply any) (refusal string) {
	return r.requestAs(model.Admin, method, path, body, reply)
}

func (r *run) requestAs(user, method, path string, body, reply any) (refusal string) {
	r.noteRequest(method, path, body)
	response, err := r.client(user, r.m.Users[user].Password).Try(context.Background(), method, "/api/"+path, body)
	r.must(err)
	switch {
	case response.StatusCode >= http.StatusInternalServerError:
		r.failf("%s %s: %s %s", method, path, response.Status, response.Text)
	case response.Header.Get(missingHeader) != "":
		r.failf("%s %s: the answer lacks the groups %s", method, path, response.Header.Get(missingHeader))
	case response.StatusCode >= http.StatusBadRequest:
		return fmt.Sprintf("%s %s: %s %s", method, path, response.Status, response.Text)
	case reply != nil:
		decoder := json.NewDecoder(strings.NewReader(response.Text))
		decoder.UseNumber()
		r.must(decoder.Decode(reply))
	}
	return ""
}

// call makes a request that must succeed.
func (r *run) call(method, path string, body, reply any) {
	r.expectAccepted(r.request(method, path, body, reply), true)
}

// expectAccepted compares the result of a request with the model's.
func (r *run) expectAccepted(refusal string, want bool) {
	if want && refusal != "" {
		r.failf("the model accepts what the broker refuses: %s", refusal)
	} else if !want && refusal == "" {
		r.failf("the model refuses what the broker accepts")
	}
}
