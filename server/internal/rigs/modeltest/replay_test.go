package modeltest

import (
	"bytes"
	"path/filepath"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// replayQueue gets the messages of a replay or an import. It exists only during that operation, so the model need not know it.
const replayQueue = "replayed"

// The ways to send a queue's past messages again.
const (
	byAPI     = "the API"
	byCommand = "the command"
	byArchive = "export and import"
)

func replayRange(r *run)     { r.replayAny(pick(r, byAPI, byCommand)) }
func exportAndImport(r *run) { r.replayAny(byArchive) }

func (r *run) replayAny(way string) {
	h, q := r.queue(shared)
	moments := append([]moment{{time: startOfTime}}, r.moments[max(len(r.moments)-3, 0):]...)
	first := r.rand.IntN(len(moments))
	r.replay(h, q, moments[first], pick(r, append(moments[first+1:], r.endOfTime())...), way)
}

var startOfTime = time.UnixMilli(0)

func (r *run) endOfTime() moment {
	return moment{model.Moment{After: r.m.Now(), BeyondWaits: true}, time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
}

// replay sends what a queue has received between two moments to a new queue, which must get each message once.
func (r *run) replay(h *model.Host, q *model.Queue, from, to moment, way string) {
	var got, want []string
	size, ordered := 0, true
	for _, m := range h.Replay(q, from.After, to.After) {
		r.skipUnless(!m.Expires) // its copy would expire before it is seen
		want, size, ordered = append(want, label(m.Body)), size+len(m.Body)+200, ordered && m.Schedule == ""
	}
	r.skipUnless(len(want) > 0 && size < 2*historyBytes/historySteps)
	r.plan("%s: replay %s from moment %d to %d by %s", h.Name, q.Name, from.After, to.After, way)
	_, err := r.channel(h).QueueDeclare(replayQueue, false, false, false, false, amqp.Table{"x-queue-type": "classic"})
	r.must(err)
	r.awaitFlush()
	r.sendAgain(h, q, from.time, to.time.Add(-time.Millisecond), q.Remembers(from.After+1), way)
	arrived, refusal := r.browse(model.QueueName{Host: h.Name, Queue: replayQueue}, &model.Queue{})
	r.expectAccepted(refusal, true)
	for _, m := range arrived {
		got = append(got, label(m.Payload))
		r.noteRepublished(m.Payload)
	}
	if !ordered {
		slices.Sort(got)
		slices.Sort(want)
	}
	r.expect("replayed messages", got, want)
	_, err = r.channel(h).QueueDelete(replayQueue, false, false, false)
	r.must(err)
}

func (r *run) sendAgain(h *model.Host, q *model.Queue, first, last time.Time, inHistory bool, way string) {
	const layout = "2006-01-02T15:04:05.000Z"
	from, to := first.UTC().Format(layout), last.UTC().Format(layout)
	broker := r.adminURL()
	selection := []string{"--url", broker, "--vhost", h.Name, "--queue", q.Name, "--from", from, "--to", to}
	read := func(args ...string) {
		// A deleted queue may have had the name, so the tools doubt a range that begins before the history.
		out, stderr, err := r.runCommand(append(args, selection...)...)
		if err != nil && (inHistory || !bytes.Contains(stderr, []byte("the history reaches back only"))) {
			r.failf("millrace %q: %v\n%s%s", args, err, out, stderr)
		}
	}
	switch way {
	case byAPI:
		r.call("POST", path("replay", h.Name), object{"select": object{"queue": q.Name, "from": from, "to": to}, "to_queue": replayQueue}, nil)
	case byCommand:
		read("replay", "--to-queue", replayQueue, "--flat-out")
	default:
		archive := filepath.Join(r.root, "messages.archive")
		read("log", "export", "--force", "-o", archive)
		r.command("log", "import", archive, "--url", broker, "--to-queue", replayQueue)
	}
}

// noteRepublished enters an operator's copy in the ledger. A kill may lose it.
func (r *run) noteRepublished(body string) {
	if r.killFollows {
		r.ledger.AllowCopy(label(body))
	} else {
		r.ledger.Republish(label(body))
	}
}

func retry(r *run) {
	r.retry(r.queue(func(q *model.Queue) bool {
		return shared(q) && slices.ContainsFunc(q.Ready(), func(e model.Entry) bool { return len(e.Deaths) > 0 })
	}))
}

func (r *run) retry(h *model.Host, q *model.Queue) {
	h.Retry(q)
	r.plan("%s: retry the dead letters in %s", h.Name, q.Name)
	r.call("POST", path("queues", h.Name, q.Name, "messages", "retry"), object{}, nil)
}

// workThroughIncident lets messages fail, retries them, finishes one, and then takes one of the ways back. Sometimes a policy must keep the
// queue's history through a flood first.
func workThroughIncident(r *run) {
	h := r.host()
	names, flood := r.freeNames(h, 2), r.oneIn(3)
	dead := r.declareAs(h, model.Declaration{Name: names[1], Durable: true, Arguments: model.Table{}})
	r.check()
	toDead := model.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead.Name}
	work := r.declareAs(h, model.Declaration{Name: names[0], Durable: true, Arguments: toDead})
	r.check()
	if flood {
		r.putPolicy(h, "policies", "p0", model.Policy{Pattern: "^q", ApplyTo: "queues", Priority: 1, Definition: model.Table{model.HistoryTime: day}})
		r.check()
	}
	noteTime(r)
	began := r.moments[len(r.moments)-1]
	for range 2 {
		m := model.Message{Key: work.Name, Body: r.body(), Persistent: true}
		want := h.Publish(m)
		r.plan("%s: publish %s", h.Name, describeNew(&m))
		r.publishConfirmed(r.connection(h), &m, want)
		r.check()
	}
	for range pick(r, 1, 2) {
		r.rejectBatch(h, work)
		r.check()
		r.retry(h, dead)
		r.check()
	}
	r.take(h, work)
	r.check()
	if flood {
		fillHistory(r)
		r.check()
	}
	switch {
	case !flood && r.oneIn(2):
		r.undo(h, dead.Name, model.Move)
	case r.oneIn(3):
		r.seek(h, work, began)
	default:
		r.replay(h, work, began, r.endOfTime(), pick(r, byAPI, byCommand, byArchive))
	}
}
