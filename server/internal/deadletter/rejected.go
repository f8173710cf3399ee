package deadletter

import (
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Rejected adds the dead letter of a message that a full queue refused to a batch, if the queue wants that (LEN-04). A
// letter that cannot be made is none: the publisher has its nack.
func (f *Forwarder) Rejected(batch *state.Batch, h *state.Host, p *message.Message, q *queue.Queue) {
	rules := h.QueueRules(q)
	if !rules.LettersRejected || !rules.DeadLetters {
		return
	}
	letter, err := message.NewDeadLetter(p, q.Name, queue.CauseMaxLength.String(), destination(&rules), time.UnixMilli(p.Time))
	if err != nil {
		return
	}
	if to, _ := batch.Admitted(h, f.letter(h, letter, &lastRoute{}), &letter.Message); len(to.Queues) > 0 {
		batch.Publish(h, &letter.Message, to)
	}
}
