package broker

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// replayLink returns the link for a replay of the message that bundle has just read, or has found to be no bundle.
func replayLink(lsn segment.LSN, bundle *message.Unbundler, offset uint64) segment.Link {
	link := segment.Link{Kind: segment.LinkReplay, Original: lsn}
	if bundle.Has(lsn) {
		link.InBundle, link.Offset = true, offset
	}
	return link
}

// verifiedLink returns the link to the original that a client names for a replayed message. There is none unless this log has that message
// in the connection's virtual host, with the same time and content, and the user may read it. That is no error: the message may come from
// another broker, or from a backup that reaches further back.
func (c *Connection) verifiedLink(p *message.Message, original amqp.ReplayedRecord) (link segment.Link) {
	b, lsn, bundle := c.vhost.broker, segment.LSN(original.LSN), &c.replay.bundle
	if lsn == 0 || lsn > b.log.Last() {
		return link
	}
	view := b.NewView()
	defer view.Release()
	var named access.Resource // the exchange or the queue that the publisher has named
	err := readMessage(view, bundle, lsn, original.Offset, func(record segment.Record) error {
		if record.Kind() != segment.KindPublish || record.VHost() != c.host.ID || record.Time() != original.Time {
			return nil
		}
		stored, err := message.Stored(record)
		if err != nil || !p.IsReplayOf(&stored.Header, record.Flags()) || !equalPieces(p.Body, stored.Body[0]) {
			return err
		}
		link = replayLink(lsn, bundle, original.Offset)
		if exchange, key := stored.Keys.Split(); len(exchange) > 0 {
			named = access.Exchange(string(exchange))
		} else if record.Flags()&segment.FlagMoved == 0 {
			named = access.Queue(string(key))
		}
		return nil
	})
	if err != nil || !link.Exists() || (named.Name == "" || c.MayUse(access.Read, named) != nil) && !c.mayReadQueueOf(lsn) {
		return segment.Link{}
	}
	return link
}

// mayReadQueueOf reports whether the user may read one of the existing queues to which a record went.
func (c *Connection) mayReadQueueOf(lsn segment.LSN) bool {
	cursor := c.vhost.broker.log.Cursor(lsn)
	defer cursor.Close()
	if !cursor.Next() || cursor.LSN() != lsn {
		return false
	}
	queues, _ := cursor.Queues(nil) // an unreadable route names none
	return slices.ContainsFunc(queues, func(id segment.QueueID) bool {
		q := c.host.QueueWithID(id.Plain())
		return q != nil && c.MayUse(access.Read, access.Queue(q.Name)) == nil
	})
}

func equalPieces(pieces [][]byte, whole []byte) bool {
	for _, piece := range pieces {
		var ok bool
		if whole, ok = bytes.CutPrefix(whole, piece); !ok {
			return false
		}
	}
	return len(whole) == 0
}
