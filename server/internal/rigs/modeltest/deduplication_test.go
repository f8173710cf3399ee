package modeltest

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// addDeduplication lets some queues ask for deduplication.
func (r *run) addDeduplication(d *model.Declaration) {
	if r.oneIn(3) {
		d.Arguments["x-deduplicate-ids"] = "1d"
	}
	if r.oneIn(3) {
		d.Arguments["x-message-deduplication"] = true
		if d.Type == model.Stream || r.oneIn(2) { // the model does not know when a stream drops a message
			d.Arguments["x-cache-size"] = pick(r, 1, 2)
		}
	}
}

// identity returns the keys of a new message. There are so few that many messages are duplicates.
func (r *run) identity() model.Identity {
	if !r.oneIn(3) {
		return model.Identity{}
	}
	return model.Identity{ID: pick(r, "", "i1", "i2", "i3"), Header: pick(r, "", "h1", "h2", "h3"), Sequence: pick(r, 0, 0, 0, 0, 1, 2, 4)}
}

func describeIdentity(id model.Identity) string {
	if id == (model.Identity{}) {
		return ""
	}
	return fmt.Sprintf(" %+v", id)
}

func addIdentity(p *amqp.Publishing, id model.Identity) {
	if id.ID != "" {
		p.MessageId = id.ID
	}
	if id.Header != "" {
		p.Headers["x-deduplication-header"] = id.Header
	}
	if id.Sequence != 0 {
		p.Headers["x-producer"], p.Headers["x-sequence"] = "model", id.Sequence
	}
}

// publishAgain sends a message with the keys of one that a queue has, or has had.
func publishAgain(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return ofAMQP(q) && len(q.Identities()) > 0 })
	m := model.Message{Key: q.Name, Body: r.body(), Persistent: !r.chooseTransient(5), Identity: pick(r, q.Identities()...)}
	r.publish(h, m)
}
