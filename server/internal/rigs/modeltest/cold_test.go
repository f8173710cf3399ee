package modeltest

import (
	"fmt"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// This many messages of this size are worth a fragment. No other message of a stream is as large.
const coldCount, coldBytes = 18, 15 << 10

// mayBeCold reports whether browsing a queue may leave out its oldest messages, so that it does not give their records.
func mayBeCold(q *model.Queue) bool {
	return isStream(q) && slices.ContainsFunc(q.Entries, func(e model.Entry) bool { return mayBeColdMessage(e.Message) })
}

func mayBeColdMessage(m *model.Message) bool { return len(m.Body) > coldBytes }

// fillColdStream declares a stream, and publishes enough for a fragment. The broker must have a continuous backup. To the model, the
// policy key local-bytes changes nothing, so the other operations then meet the cold part.
func fillColdStream(r *run) {
	h := r.host()
	name := r.freeNames(h, 1)[0]
	q := r.declareAs(h, model.Declaration{Name: name, Type: model.Stream, Durable: true, Arguments: model.Table{"x-stream-max-segment-size-bytes": 1}})
	r.putPolicy(h, "policies", "p0", model.Policy{Pattern: "^q", ApplyTo: "streams", Priority: 2, Definition: model.Table{"local-bytes": 0}})
	for i := range coldCount {
		if i%4 == 0 {
			r.copyLogs()
		}
		r.m.Forget(r.m.Now()) // they exceed the history
		r.messages++
		r.publish(h, model.Message{Key: name, Body: fmt.Sprint("m", r.messages, " ", r.marker(), strings.Repeat(".", coldBytes)), Persistent: true})
	}
	r.eventually(func() string {
		if r.coldMessages(h.Name, q.Name) == 0 {
			return "no message has left the disks"
		}
		return ""
	})
	r.readColdStreams()
}

// coldMessages returns how many messages of a stream only its cold part has.
func (r *run) coldMessages(host, stream string) int {
	var q struct {
		Millrace struct {
			Parts struct {
				Cold int `json:"cold_messages"`
			}
		}
	}
	r.call("GET", path("queues", host, stream), nil, &q)
	return q.Millrace.Parts.Cold
}

// readColdStreams compares all messages of the streams that may have a cold part.
func (r *run) readColdStreams() {
	for _, h := range model.Sorted(r.m.Hosts) {
		for _, q := range model.Sorted(h.Queues) {
			if mayBeCold(q) {
				r.readToEnd(h, q, "", amqp.Table{"x-stream-offset": "first"}, model.Place{Earliest: q.First, Latest: q.First}, 0)
			}
		}
	}
}
