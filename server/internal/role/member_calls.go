package role

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/cluster/directory"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// ownGroup connects the broker of one group to the others. It implements topology.Groups.
type ownGroup struct {
	member *member
	number int
	ctx    context.Context // ends when the term closes, which must not wait for other groups
}

// growthTimeout is how long a new virtual host waits for groups that are being formed.
const growthTimeout = 30 * time.Second

// Own implements topology.Groups.
func (g ownGroup) Own() int { return g.number }

// Cluster implements topology.Groups.
func (g ownGroup) Cluster() string {
	if g.member.groups.Count() == 1 {
		return ""
	}
	return g.member.clusterID()
}

// Count implements topology.Groups.
func (g ownGroup) Count() int {
	ctx, cancel := context.WithTimeout(g.ctx, growthTimeout)
	defer cancel()
	g.member.groups.AwaitGrowth(ctx)
	return g.member.groups.Count()
}

// Forward implements topology.Groups.
func (g ownGroup) Forward(author access.Author, changes []access.Change) error {
	_, err := g.member.call(g.ctx, 0, &call{Author: author, Changes: directory.Encode(changes)}, clientWait)
	return err
}

// Define implements topology.Groups.
func (g ownGroup) Define(group int, part *definitions.Part) (definitions.Outcome, error) {
	reply, err := g.member.call(g.ctx, group, &call{Part: part}, clientWait)
	return reply.Outcome, err
}

// CountQueue implements topology.Groups.
func (g ownGroup) CountQueue(group int, vhost, queue string) (topology.QueueInfo, error) {
	reply, err := g.member.call(g.ctx, group, &call{Count: &queueName{vhost, []byte(queue)}}, countWait)
	reply.Counts.Name = queue
	return reply.Counts, err
}

// countWait limits a call for a queue's counts, for which a client's connection waits.
const countWait = 5 * time.Second

type queueName struct {
	VHost string `json:"vhost"`
	Queue []byte `json:"queue"` // it need not be UTF-8
}

func (n *queueName) count(t *term) (topology.QueueInfo, error) {
	for _, h := range t.broker.Hosts() {
		if h.Name != n.VHost {
			continue
		}
		if q := h.QueueNamed(string(n.Queue)); q != nil {
			return t.broker.In(h).InfoOf(q), nil
		}
	}
	return topology.QueueInfo{}, errors.New("no such queue")
}

// exportEvents sends events to the group that has the event exchange. They are lost if it has no leader.
func (m *member) exportEvents(exported []events.Exported) (heard bool, err error) {
	group, _ := m.directory.GroupOf(router.EventVHost)
	reply, err := m.call(m.running, group, &call{Events: exported}, leaderRetryDelay)
	return reply.Heard, err
}

// callPath, followed by the number of a group, is where a node posts a call to that group's leader.
const callPath = "/cluster/call/"

// call is a request from one group to the leader of another: a part of some definitions, events, virtual hosts to reclaim, the
// directory's revision, a queue to count, or else changes of access.
type call struct {
	Part     *definitions.Part `json:"part,omitempty"`
	Events   []events.Exported `json:"events,omitempty"`
	Reclaim  []access.VHost    `json:"reclaim,omitempty"`
	Revision bool              `json:"revision,omitempty"`
	Count    *queueName        `json:"count,omitempty"`
	Author   access.Author     `json:"author"`
	Changes  [][]byte          `json:"changes,omitempty"`
	// An older node takes AwaitBridges for an empty list of changes.
	AwaitBridges bool `json:"await_bridges,omitempty"`
}

// callReply is what a call returns: counts, the outcome of a part, whether events have subscribers, or a revision that has the reclaimed hosts.
type callReply struct {
	Counts   topology.QueueInfo  `json:"counts,omitzero"`
	Outcome  definitions.Outcome `json:"outcome"`
	Heard    bool                `json:"heard,omitempty"`
	Revision access.Revision     `json:"revision,omitzero"`
}

// callResult is the wire form of a reply and its error.
type callResult struct {
	callReply
	Error   string         `json:"error,omitempty"`
	Refusal *refusal.Error `json:"refusal,omitempty"`
	Matches string         `json:"matches,omitempty"` // a code of knownErrors
}

// knownErrors keep their identity on the way to another node. The codes are part of the protocol between nodes, and must not change.
var knownErrors = []struct {
	code string
	err  error
}{
	{"no such user", access.ErrNoUser},
	{"no such virtual host", access.ErrNoVHost},
	{"no such parameter", access.ErrNoParameter},
	{"this node is no longer the leader", group.ErrNotLeader},
	{"the change is stored, but is not yet in force in all groups", directory.ErrNotHeld},
	{"no leader answers", directory.ErrMissingGroup},
}

// matchingError has a text of its own, and matches another error.
type matchingError struct {
	text    string
	matches error
}

func (e matchingError) Error() string { return e.text }
func (e matchingError) Unwrap() error { return e.matches }

func resultOf(reply callReply, err error) callResult {
	result := callResult{callReply: reply}
	if err == nil {
		return result
	}
	result.Error = err.Error()
	result.Refusal, _ = errors.AsType[*refusal.Error](err)
	for _, known := range knownErrors {
		if errors.Is(err, known.err) {
			result.Matches = known.code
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
		if r.Matches == known.code {
			return matchingError{r.Error, known.err}
		}
	}
	return errors.New(r.Error)
}

// call runs c on the leader of a group. wait limits the time to find that leader. The error matches directory.ErrMissingGroup
// if no leader has answered.
func (m *member) call(ctx context.Context, number int, c *call, wait time.Duration) (reply callReply, err error) {
	callCtx, stop := context.WithTimeout(ctx, callTimeout(c))
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	local := func(t *term) bool {
		return t.use(func() { reply, err = m.answerCall(t, c) })
	}
	remote := func(to relay.Leader) bool {
		body, _ := json.Marshal(c) // strings and bytes
		var result callResult
		if body, err = m.post(callCtx, to, callPath+strconv.Itoa(number), body); err == nil {
			err = json.Unmarshal(body, &result)
		}
		if err != nil {
			return false // repeating a call is harmless, though a deletion may then find nothing
		}
		reply, err = result.callReply, result.err()
		return true
	}
	if !m.reachLeader(ctx, number, local, remote) {
		return reply, fmt.Errorf("%w for group %d; see 'millrace cluster status'", directory.ErrMissingGroup, number)
	}
	return reply, err
}

// callTimeout limits a call to another node. A broker that closes waits for its last events, so they get little time.
func callTimeout(c *call) time.Duration {
	if c.Events != nil {
		return 500 * time.Millisecond
	}
	if c.Count != nil {
		return countWait
	}
	if c.AwaitBridges {
		return clientWait
	}
	return 10 * time.Minute
}

func (m *member) answerCall(t *term, c *call) (reply callReply, err error) {
	switch {
	case c.Part != nil:
		t.defining.Lock()
		defer t.defining.Unlock()
		reply.Outcome, err = t.broker.DefinePart(c.Part)
	case c.Events != nil:
		reply.Heard, err = t.broker.ImportEvents(c.Events)
	case c.Count != nil:
		reply.Counts, err = c.Count.count(t)
	case c.AwaitBridges:
		t.bridges.AwaitSources(t.aborted)
	case c.Revision:
		reply.Revision, err = m.offerDirectory(t)
	case c.Reclaim != nil:
		if err = t.broker.ReclaimHosts(c.Reclaim); err == nil {
			reply.Revision, err = m.offerDirectory(t)
		}
	default:
		var changes []access.Change
		if changes, err = directory.Decode(c.Changes); err == nil {
			err = t.broker.ChangeAccessBy(c.Author, changes...)
		}
	}
	return reply, err
}

// serveCall is the leader's side of call. It does not wait for this node's definitions, which may themselves wait for the call.
func (m *member) serveCall(w http.ResponseWriter, r *http.Request) {
	var c call
	number, err := strconv.Atoi(r.PathValue("group"))
	if err = errors.Join(err, json.NewDecoder(r.Body).Decode(&c)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var result callResult // written outside use, because the write may block
	if t, _ := m.serving(number); t == nil || !t.use(func() { result = resultOf(m.answerCall(t, &c)) }) {
		relay.Refuse(w)
		return
	}
	_ = json.NewEncoder(w).Encode(result) // the other node may have disconnected
}

// post sends a request to a handler in another node's nodeRequests, and returns the body of a successful answer.
func (m *member) post(ctx context.Context, to relay.Leader, path string, body []byte) ([]byte, error) {
	status, answer, err := m.relay.Post(ctx, to, path, body)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("node %s: %s", to.Name, strings.TrimSpace(string(answer)))
	}
	return answer, err
}
