package bridge

import (
	"cmp"
	"regexp"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// State says whether a link works.
type State string

// The states of a link.
const (
	Starting State = "starting" // in its first attempt
	Running  State = "running"
	Stalled  State = "stalled" // it is connected, but the destination blocks or refuses messages
	Down     State = "down"    // it has failed, and has not been running since
	Paused   State = "paused"  // its broker was restored from a backup, and no operator has resumed it
)

var states = map[forward.State]State{forward.Starting: Starting, forward.Running: Running, forward.Stalled: Stalled, forward.Down: Down}

// Side is one of the two ends of a link.
type Side string

// The sides.
const (
	Source      Side = "source"
	Destination Side = "destination"
)

// End describes one end of a link. It holds no credentials.
type End struct {
	// Protocol is amqp091, amqp10 or local.
	Protocol string
	// URI is the one in use, or the first of the alternatives.
	URI string
	// VHost is set if the end is in this broker.
	VHost string

	Queue, Exchange, Key, Address string
}

// At returns the end at one of its alternatives.
func (e End) At(u spec.URI) End {
	if e.URI, e.VHost = cmp.Or(u.String(), e.URI), ""; u.IsLocal() {
		e.VHost = u.VHost
	}
	return e
}

// Unknown stands for a number of messages that is not known, or has no limit.
const Unknown = -1

// Status describes a link to operators. It holds no credentials.
type Status struct {
	Key
	Owner string // the user's name
	State State
	// Since is when the link entered the state. Failed attempts do not change it.
	Since time.Time
	// Cause says why the link is stalled or down, or what fault it has while it runs.
	Cause string
	// Gap says why the link has missed messages in the last day, if it has.
	Gap string

	Source, Destination End

	// Forwarded counts the messages that have arrived, since the link was created or this node began to lead.
	Forwarded int64
	// Failures counts lost connections and failed attempts to connect in that time.
	Failures int64
	// Pending is the number of messages that the link has received and not yet settled.
	Pending int64
	// Remaining is how many messages a shovel has to move before it deletes itself, or Unknown.
	Remaining int64
	// Blocked is true while the destination blocks its publishers.
	Blocked bool
	// Backlog is the number of messages that wait at the source, or Unknown. For another broker it is as of the last message that was moved.
	Backlog int64
}

// quotedKey matches the part of a cause that comes from a message.
var quotedKey = regexp.MustCompile(`(routing key|topic) "(?:[^"\\]|\\.)*"`)

// status returns false for a link that has been removed.
func (r *runner) status() (Status, bool) {
	j := r.wantedJob()
	if j == nil {
		return Status{}, false
	}
	m := j.meter.Status()
	if m.Cause != "" && !r.supervisor.cfg.Broker.MayQuote(m.CauseAt) {
		m.Cause = quotedKey.ReplaceAllString(m.Cause, "$1 (forgotten)")
	}
	s := Status{
		Key: j.Key, Owner: cmp.Or(j.Owner.Name, access.OperatorName), State: states[m.State], Since: cmp.Or(m.Since, j.created), Cause: m.Cause,
		Forwarded: m.Forwarded, Failures: m.Failures, Pending: int64(m.Pending), Remaining: Unknown, Blocked: m.Blocked,
	}
	if m.Limited {
		s.Remaining = m.Remaining
	}
	j.mu.Lock()
	s.Source, s.Destination, s.Backlog = j.mu.source, j.mu.destination, j.mu.backlog
	s.Cause = cmp.Or(s.Cause, j.mu.warning)
	if time.Since(j.mu.gapAt) < gapShownFor {
		s.Gap = j.mu.gap
	}
	owner := j.mu.owner
	j.mu.Unlock()
	queues := []string{s.Source.Queue}
	if b, ok := j.Link.(*mqttBridge); ok {
		queues = b.queues.all()
	}
	if ready, ok := r.supervisor.readyIn(s.Source.VHost, queues, owner); ok {
		s.Backlog = ready
	}
	return s, true
}

// readyIn returns the number of ready messages in some queues of this broker, if the owner of a link may see them.
func (s *Supervisor) readyIn(vhost string, queues []string, owner *access.Login) (messages int64, ok bool) {
	b := s.cfg.Broker
	vh := b.VHost(vhost)
	if vh == nil || owner == nil || !owner.MayEnter(b.Access(), vh.Name) {
		return 0, false
	}
	for _, name := range queues {
		if q := vh.QueueNamed(name); q != nil && !q.Stream { // a stream keeps what the link has read
			messages, ok = messages+int64(vh.QueueLength(q).Ready), true
		}
	}
	return messages, ok
}
