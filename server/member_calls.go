package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/directory"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/relay"
)

// ownGroup connects the broker of one group to the others. It implements topology.Groups.
type ownGroup struct {
	member *member
	number int
}

// growthTimeout is how long a new virtual host waits for groups that are being formed.
const growthTimeout = 30 * time.Second

// Own implements topology.Groups.
func (g ownGroup) Own() int { return g.number }

// Count implements topology.Groups.
func (g ownGroup) Count() int {
	ctx, cancel := context.WithTimeout(g.member.running, growthTimeout)
	defer cancel()
	g.member.groups.AwaitGrowth(ctx)
	return g.member.groups.Count()
}

// Forward implements topology.Groups.
func (g ownGroup) Forward(author access.Author, changes []access.Change) error {
	_, err := g.member.call(0, &call{Author: author, Changes: directory.Encode(changes)})
	return err
}

// Define implements topology.Groups.
func (g ownGroup) Define(group int, part *definitions.Part) (definitions.Outcome, error) {
	return g.member.call(group, &call{Part: part})
}

// callPath, followed by the number of a group, is where a node posts a call to that group's leader.
const callPath = "/cluster/call/"

// call is a request from one group to the leader of another: a part of some definitions, or else changes of access.
type call struct {
	Part    *definitions.Part `json:"part,omitempty"`
	Author  access.Author     `json:"author"`
	Changes [][]byte          `json:"changes,omitempty"`
}

// callResult is the answer to a call.
type callResult struct {
	Outcome definitions.Outcome `json:"outcome"`
	Error   string              `json:"error,omitempty"`
	Refusal *refusal.Error      `json:"refusal,omitempty"`
	Matches string              `json:"matches,omitempty"` // the text of the one of knownErrors that the error matches
}

// knownErrors keep their identity on the way to another node.
var knownErrors = []error{access.ErrNoUser, access.ErrNoVHost, access.ErrNoParameter, group.ErrNotLeader, directory.ErrNotHeld}

// matchingError has a text of its own, and matches another error.
type matchingError struct {
	text    string
	matches error
}

func (e matchingError) Error() string { return e.text }
func (e matchingError) Unwrap() error { return e.matches }

func resultOf(outcome definitions.Outcome, err error) callResult {
	result := callResult{Outcome: outcome}
	if err == nil {
		return result
	}
	result.Error = err.Error()
	result.Refusal, _ = errors.AsType[*refusal.Error](err)
	for _, known := range knownErrors {
		if errors.Is(err, known) {
			result.Matches = known.Error()
		}
	}
	return result
}

func (r *callResult) err() error {
	if r.Error == "" {
		return nil
	}
	if r.Refusal != nil {
		return r.Refusal
	}
	for _, known := range knownErrors {
		if r.Matches == known.Error() {
			return matchingError{r.Error, known}
		}
	}
	return errors.New(r.Error)
}

// call has the leader of a group make a call. The error matches group.ErrNotLeader if none was reached, or the outcome is unknown.
func (m *member) call(number int, c *call) (outcome definitions.Outcome, err error) {
	ctx, cancel := context.WithTimeout(m.running, holdClient)
	defer cancel()
	local := func(t *term) bool {
		if !t.enter(&t.requests) {
			return false
		}
		defer t.requests.Done()
		outcome, err = t.call(c)
		return true
	}
	remote := func(to relay.Leader) bool {
		body, _ := json.Marshal(c) // strings and bytes
		var result callResult
		if body, err = m.post(m.running, to, callPath+strconv.Itoa(number), body); err == nil {
			err = json.Unmarshal(body, &result)
		}
		if err != nil {
			return false // repeating a call is harmless, though a deletion may then find nothing
		}
		outcome, err = result.Outcome, result.err()
		return true
	}
	if !m.reachLeader(ctx, number, local, remote) {
		return outcome, matchingError{fmt.Sprintf("group %d has no leader; see 'millrace cluster status'", number), group.ErrNotLeader}
	}
	return outcome, err
}

func (t *term) call(c *call) (definitions.Outcome, error) {
	if c.Part != nil {
		t.defining.Lock()
		defer t.defining.Unlock()
		return t.broker.DefinePart(c.Part)
	}
	changes, err := directory.Decode(c.Changes)
	if err == nil {
		err = t.broker.ChangeAccessBy(c.Author, changes...)
	}
	return definitions.Outcome{}, err
}

// serveCall is the leader's side of call. It does not wait for this node's definitions, which may themselves wait for the call.
func (m *member) serveCall(w http.ResponseWriter, r *http.Request) {
	var c call
	number, err := strconv.Atoi(r.PathValue("group"))
	if err = errors.Join(err, json.NewDecoder(r.Body).Decode(&c)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	t, _ := m.serving(number)
	if t == nil || !t.enter(&t.requests) {
		relay.Refuse(w)
		return
	}
	result := resultOf(t.call(&c))
	t.requests.Done()
	_ = json.NewEncoder(w).Encode(result) // if the other node has gone, nobody needs it
}

// post sends a request to a handler in another node's nodeRequests, and returns the body of a successful answer.
func (m *member) post(ctx context.Context, to relay.Leader, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	status, answer, err := m.relay.Ask(relay.Request{Request: r, Client: relay.Client{Protocol: relay.Operator}}, to)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("node %s: %s", to.Name, strings.TrimSpace(string(answer)))
	}
	return answer, err
}
