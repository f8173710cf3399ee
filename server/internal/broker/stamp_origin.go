package broker

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// lenders are the channels whose deliveries a publish may name: see [amqp.StampSettles].
type lenders struct {
	sync.Mutex // a leaf
	byToken    map[amqp.Token]*lender
	// prefix begins every token. It distinguishes this broker's closed channels from those of another broker or an earlier start.
	prefix [6]byte
}

// lender is a channel with a consumer that asked for origins.
type lender struct {
	session *Session
	token   amqp.Token
	// borrower has entries of the channel in a batch that is not in the log yet, or is nil. Guarded by the channel's state lock.
	borrower *Connection
}

func (l *lenders) add(s *Session) *lender {
	l.Lock()
	defer l.Unlock()
	if l.byToken == nil {
		l.byToken = make(map[amqp.Token]*lender)
		_, _ = rand.Read(l.prefix[:]) // it never fails
	}
	added := &lender{session: s}
	_, _ = rand.Read(added.token[copy(added.token[:], l.prefix[:]):])
	l.byToken[added.token] = added
	return added
}

func (l *lenders) remove(ended *lender) {
	l.Lock()
	defer l.Unlock()
	delete(l.byToken, ended.token)
}

// find returns the channel of a token, or nil if it has ended. ours is false for a token that this broker has not given out.
func (l *lenders) find(token amqp.Token) (found *lender, ours bool) {
	l.Lock()
	defer l.Unlock()
	return l.byToken[token], l.byToken != nil && [6]byte(token[:]) == l.prefix
}

// Holds reports whether an origin is that of a delivery of this broker.
func (b *Broker) Holds(o *amqp.Origin) bool {
	_, ours := b.lenders.find(o.Channel)
	return ours
}

// Origins makes the [amqp.Origin] of a consumer's deliveries. It is the consumer's Link. Any goroutine may use it.
type Origins struct {
	queue   *queue.Queue
	channel amqp.Token
	moves   bool        // the consumer understands [amqp.Origin.Moved]
	group   *uint32     // the broker's; nil unless the consumer asks for [amqp.Origin.Record]
	replays *state.Host // set if the consumer replays its queue; an origin then has a position, and no channel
}

// OriginsIn returns the origins of a queue's messages for a consumer whose deliveries no publish can name.
func OriginsIn(q *queue.Queue) *Origins { return &Origins{queue: q, moves: true} }

// giveOriginsLocked sets the Link of a consumer that asks for origins, if it replays or its acknowledgements remove its messages.
// The state lock is held.
func (c *Connection) giveOriginsLocked(q *queue.Queue, consumer *queue.Consumer) {
	if consumer.Arguments[amqp.OriginArgument] != true || consumer.NoAck || consumer.Link != nil {
		return
	}
	origins := &Origins{queue: q, moves: consumer.Arguments[amqp.MovedArgument] == true}
	if consumer.Arguments[amqp.RecordArgument] == true {
		origins.group = new(c.vhost.broker.ownGroup())
	}
	if r := consumer.Reading; r != nil {
		if _, replays := r.Finder.(*replay); replays {
			consumer.Link, origins.replays = origins, c.host
		}
		return
	}
	s := c.sessions[slices.IndexFunc(c.sessions, func(s *Session) bool { return s.Session == consumer.Session })]
	if s.lender == nil {
		s.lender = c.vhost.broker.lenders.add(s)
	}
	consumer.Link, origins.channel = origins, s.lender.token
}

// ownGroup returns the number of the broker's group, which is 0 on a single node.
func (b *Broker) ownGroup() uint32 {
	if b.cfg.Groups == nil {
		return 0
	}
	return uint32(b.cfg.Groups.Own())
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Of returns the origin of the message in a record.
//
// The LSN alone would not do. After a power cut or a return to a backup, a broker gives the same LSN to another message, whose time and
// content differ. After an undo or a seek the same message is meant to be forwarded again.
func (o *Origins) Of(record segment.Record, header, body []byte) amqp.Origin {
	content := crc32.Update(crc32.Checksum(header, castagnoli), castagnoli, body)
	restored, channel := o.queue.Restores().Last(), o.channel
	if o.replays != nil { // no restore changes what a replay shows
		restored, channel = 0, amqp.PositionToken(o.replays.Positions().Of(record.LSN()))
	}
	var facts [5 * 8]byte
	for i, n := range [...]uint64{uint64(o.queue.ID), uint64(restored), uint64(record.LSN()), uint64(record.Time()), uint64(content)} {
		binary.BigEndian.PutUint64(facts[8*i:], n)
	}
	sum := sha256.Sum256(facts[:])
	origin := amqp.Origin{Message: amqp.Token(sum[:]), Channel: channel, Moved: o.moves && message.WasMoved(header, record.Flags())}
	if o.group != nil {
		origin.Record = amqp.LogRecord{LSN: uint64(record.LSN()), Group: *o.group}
	}
	return origin
}
