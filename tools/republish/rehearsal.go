package republish

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/archive"
)

// maxProbes bounds the round trips and the memory of a rehearsal.
const maxProbes = 10_000

// probe is what a broker's permissions depend on.
type probe struct {
	exchange, userID string
	ticket           amqp.Ticket
}

// Rehearse returns the error that Send would return for a message, as far as it can be known. It stores no message and declares no queue.
func (s *Sender) Rehearse(ctx context.Context, m *archive.Message) error {
	if s.config.LeavesOut(m) {
		return nil
	}
	s.target.rehearsing = true
	defer func() { s.target.rehearsing = false }()
	return s.prepareAndPublish(ctx, m)
}

// tryOut finds out whether the broker would refuse a publish, by sending an empty one in a transaction and rolling that back. The first kind of
// publish needs no such test: if the broker refuses it, nothing has been sent.
func (s *Sender) tryOut(p client.Publishing) error {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return err
	}
	kind := probe{string(p.Keys.Exchange()), string(header.UserID()), p.Ticket}
	if s.probed == nil {
		s.probed = map[probe]bool{kind: true}
	}
	if s.probed[kind] || len(s.probed) >= maxProbes {
		return nil
	}
	s.probed[kind] = true
	conn := s.target.conn
	if _, err := conn.Ask(&amqp.TxSelect{}, amqp.TxSelectOkID); err != nil {
		return err
	}
	frames := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicPublish{Keys: p.Keys, Ticket: p.Ticket})
	frames = amqp.AppendContent(frames, client.FirstChannel, amqp.AppendHeader(nil, 0, &amqp.Properties{UserID: kind.userID}), nil, conn.FrameMax())
	if err = conn.Write(frames); err == nil {
		_, err = conn.Ask(&amqp.TxRollback{}, amqp.TxRollbackOkID)
	}
	if err != nil {
		return fmt.Errorf("nothing was sent: %w", s.explain(err))
	}
	return nil
}

// Close ends the connections of a Sender that has only rehearsed. It takes the place of Finish.
func (s *Sender) Close() error {
	defer s.hangUp()
	defer s.unhook()
	return errors.Join(s.publisher.Close(), s.target.close())
}
