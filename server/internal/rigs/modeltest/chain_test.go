package modeltest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

var overflows = []string{"drop-head", "reject-publish", "reject-publish-dlx", "reject-publish-dlx"}

// freeName returns the name of a queue that does not exist. If all do, it deletes one.
func (r *run) freeName(h *model.Host) string { return r.freeNames(h, 1)[0] }

func (r *run) freeNames(h *model.Host, count int) []string {
	names := slices.Clone(queueNames)
	r.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	taken := func(name string) int { return map[bool]int{true: 1}[h.Queues[name] != nil] }
	slices.SortStableFunc(names, func(a, b string) int { return taken(a) - taken(b) })
	for _, name := range names[:count] {
		if q := h.Queues[name]; q != nil {
			r.deleteQueue(h, q)
			r.check()
		}
	}
	return names[:count]
}

// chainQueues declares queues with small limits, each of which dead-letters to the next, and sends a batch of dead letters down
// that chain. Its end may lead back into it.
func chainQueues(r *run) {
	h := r.host()
	names := r.freeNames(h, pick(r, 2, 3, 4))
	var first *model.Queue
	for i, name := range slices.Backward(names) {
		d := model.Declaration{Name: name, Type: pick(r, model.Classic, model.Classic, model.Quorum), Durable: true, Arguments: model.Table{}}
		if i > 0 && (i < len(names)-1 || !r.oneIn(3)) {
			d.Arguments["x-max-length"], d.Arguments["x-overflow"] = pick(r, 0, 1, 2), r.overflowOf(d.Type)
		}
		if i < len(names)-1 {
			d.Arguments["x-dead-letter-exchange"], d.Arguments["x-dead-letter-routing-key"] = "", names[i+1]
		} else if r.oneIn(3) {
			d.Arguments["x-dead-letter-exchange"], d.Arguments["x-dead-letter-routing-key"] = "", pick(r, names...)
		}
		first = r.declareAs(h, d)
		r.check()
		if i > 0 && r.oneIn(3) {
			r.consume(h, first)
			r.check()
		}
	}
	for range pick(r, 3, 6) {
		r.publish(h, model.Message{Key: first.Name, Body: r.body(), Persistent: true})
		r.check()
	}
	r.rejectBatch(h, first)
}

// overflowOf picks an overflow that a type of queue has.
func (r *run) overflowOf(t model.Type) string {
	return pickIf(r, overflows, func(overflow string) bool { return t == model.Classic || overflow != "reject-publish-dlx" })
}

func rejectBatch(r *run) {
	r.rejectBatch(r.queue(func(q *model.Queue) bool { return readable(q) && q.DeadLetters() && len(q.Ready()) > 1 }))
}

// rejectBatch gets the ready messages of a queue, and rejects them all at once.
func (r *run) rejectBatch(h *model.Host, q *model.Queue) {
	c := q.OpenChannel(0)
	var batch []model.Entry
	for e, found := c.Get(); found; e, found = c.Get() {
		batch = append(batch, e)
	}
	r.skipUnless(len(batch) > 0)
	c.Settle(c.Held, model.Reject)
	c.Close()
	r.plan("%s: get %d messages from %s, reject them with one nack", h.Name, len(batch), q.Name)
	ch := r.newChannel(r.connection(h))
	var last uint64
	for _, want := range batch {
		last = r.getOne(ch, q.Name, false, want, true)
	}
	r.noteVerdict(h, q, model.Reject)
	r.sendVerdict(ch, last, true, model.Reject)
	r.must(ch.Close())
}

// unreportedDrop returns "" if the operator is told of dropped dead letters.
func (r *run) unreportedDrop() string {
	var findings json.RawMessage
	r.call("GET", "attention", nil, &findings)
	if !bytes.Contains(findings, []byte(`"dropped-dead-letters"`)) {
		return fmt.Sprintf("the model has dropped a dead letter, but attention says only %s", findings)
	}
	return ""
}
