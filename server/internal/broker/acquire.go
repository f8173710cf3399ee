package broker

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Acquire takes messages that a browser of the session was shown, even if its subscription has ended since. It returns one tag for each
// message, by which the session settles it; with noAck the message has already left its queue. The tag is 0 if the message is gone or held
// by another consumer. The sink gets no deliveries. Staged work should be flushed first.
//
// Errors are *refusal.Error unless the log fails. The tags that come with an error are valid, but there may be fewer than messages.
func (s *Session) Acquire(browser *queue.Consumer, lsns []segment.LSN, noAck bool) ([]queue.Tag, error) {
	c, browsed := s.connection, browser.Browsed()
	tags := make([]queue.Tag, 0, len(lsns))
	if browsed == nil {
		return tags[:len(lsns)], nil
	}
	err := c.get(browsed.Name, s, noAck, func(q *queue.Queue) (err error) {
		if q == browsed { // else it was deleted, and another queue has its name
			tags, err = q.Acquire(tags, browser, lsns[len(tags):], noAck, c.vhost.broker.Now())
		}
		return err
	})
	if _, refused := errors.AsType[*refusal.Error](err); err != nil && !(refused && c.Deleted(browsed)) {
		return tags, err
	}
	return append(tags, make([]queue.Tag, len(lsns)-len(tags))...), nil
}
