package measure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	agedStreamCount = 100
	streamBatch     = 8 // messages in a frame
	streamSegments  = 8 // in the shortest streams; all have segments of that size
)

// retentions are the relative limits of the streams. All get the same traffic, so each log file dies in three steps.
var retentions = [...]uint64{1, 3, 9}

// dataSection comes before each body.
var dataSection = bytes.TrimRight(streamtest.Data(string(bytes.Repeat([]byte{' '}, agedBodySize))), " ")

type agedStream struct {
	series
	limit uint64 // in messages
}

// streamLoad is one client's streams, with a lagging reader for each retention.
type streamLoad struct {
	address string
	conn    *streamclient.Conn
	streams []*agedStream // by publisher id
	readers []*streamReader
	segment uint64 // in messages
	frame   []byte
}

// dialStreams returns a connection of the stream protocol that ends with ctx.
func dialStreams(ctx context.Context, address string) (*streamclient.Conn, error) {
	socket, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := streamclient.New(socket, 256<<10, agedTimeout)
	context.AfterFunc(ctx, c.HangUp)
	return c, c.LogIn("millrace bench", "guest", "guest", "/")
}

func (r *agedRun) openStreams(ctx context.Context, client int) (l *streamLoad, err error) {
	l = &streamLoad{address: r.broker.streams}
	if l.conn, err = dialStreams(ctx, l.address); err != nil {
		return nil, err
	}
	live, shares := r.messages(100), uint64(0)
	if r.kind == withQueues {
		live = r.messages(100 - idlePercent - backlogPercent)
	}
	for i := range agedStreamCount {
		shares += retentions[i%len(retentions)]
	}
	l.segment = live / shares / streamSegments
	for i := client; i < agedStreamCount; i += agedClients {
		s := &agedStream{series{name: fmt.Sprint("stream-", i), id: uint64(i)}, live * retentions[i%len(retentions)] / shares}
		if _, err := l.conn.Call(wire.Create, s.name, map[string]string{
			"max-length-bytes": fmt.Sprint(s.limit * agedBodySize), "stream-max-segment-size-bytes": fmt.Sprint(l.segment * agedBodySize),
		}); err != nil {
			return nil, err
		}
		if _, err := l.conn.Call(wire.DeclarePublisher, uint8(len(l.streams)), "", s.name); err != nil {
			return nil, err
		}
		l.streams = append(l.streams, s)
	}
	for _, s := range l.streams[:len(retentions)] {
		reader, err := l.subscribe(ctx, s)
		if err != nil {
			return nil, err
		}
		l.readers = append(l.readers, reader)
	}
	return l, nil
}

func (l *streamLoad) publish(context.Context) (messages int, err error) {
	l.conn.SetTimeout(agedTimeout)
	frames := l.frame[:0]
	for publisher, s := range l.streams {
		start := len(frames)
		frames = binary.BigEndian.AppendUint32(append(wire.Begin(frames, wire.Publish, 1), uint8(publisher)), streamBatch)
		for range streamBatch {
			frames = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(frames, s.sent), uint32(len(dataSection)+agedBodySize))
			frames = s.appendBody(append(frames, dataSection...), s.sent)
			s.sent++
		}
		frames = wire.End(frames, start)
	}
	l.frame, messages = frames, len(l.streams)*streamBatch
	err = l.conn.Write(frames)
	for confirmed := 0; confirmed < messages && err == nil; {
		var f wire.Frame
		f, err = l.conn.Expect(wire.PublishConfirm)
		f.Uint8()
		confirmed += int(f.Uint32())
	}
	return messages, err
}

func (l *streamLoad) read(context.Context) error {
	for _, r := range l.readers {
		if err := r.advance(r.limit / 2); err != nil {
			return err
		}
		if r.first != 0 {
			return fmt.Errorf("%w: %s began at %d", lab.ErrMessages, r.name, r.first)
		}
	}
	return nil
}

func (l *streamLoad) audit(ctx context.Context, t *tally) error {
	for _, s := range l.streams {
		r, err := l.subscribe(ctx, s)
		if err != nil {
			return err
		}
		err = r.advance(0)
		r.conn.HangUp()
		if err != nil {
			return err
		}
		// A broker may drop one segment too many, which ends with a whole batch, and may count a percent for framing.
		kept, slack := r.next-r.first, l.segment+streamBatch+s.limit/100
		if r.first > 0 && kept+slack < s.limit {
			return fmt.Errorf("%w: %s has kept %d, and its limit is %d", lab.ErrMessages, s.name, kept, s.limit)
		}
		t.dropped, t.kept = t.dropped+r.first, t.kept+kept
	}
	return nil
}

// streamReader reads a stream from its oldest message on. It has read the offsets from first to before next.
type streamReader struct {
	*agedStream
	conn        *streamclient.Conn
	first, next uint64
}

func (l *streamLoad) subscribe(ctx context.Context, s *agedStream) (*streamReader, error) {
	c, err := dialStreams(ctx, l.address)
	if err == nil {
		_, err = c.Call(wire.Subscribe, uint8(0), s.name, wire.Start{Kind: wire.StartFirst}, uint16(0), 0)
	}
	return &streamReader{agedStream: s, conn: c}, err
}

// advance reads and checks chunks until at most lag messages are left.
func (r *streamReader) advance(lag uint64) error {
	for r.next+lag < r.sent {
		if err := r.readChunk(); err != nil {
			return fmt.Errorf("%s at offset %d of %d: %w", r.name, r.next, r.sent, err)
		}
	}
	return nil
}

func (r *streamReader) readChunk() (wrong error) {
	r.conn.SetTimeout(agedTimeout)
	if err := r.conn.Send(wire.Credit, uint8(0), uint16(1)); err != nil {
		return err
	}
	f, err := r.conn.Expect(wire.Deliver)
	f.Uint8()
	chunk, entries := f.Chunk()
	switch {
	case err != nil || f.Err() != nil:
		return cmp.Or(err, f.Err())
	case chunk.First < r.next:
		return fmt.Errorf("%w: offset %d came again", lab.ErrMessages, chunk.First)
	case chunk.First > r.next: // the caller decides whether retention explains the gap
		r.first, r.next = chunk.First, chunk.First
	}
	err = bundle.EachMessage(entries, new(bytes.Buffer), func(message []byte) {
		wrong = cmp.Or(wrong, r.check(bytes.TrimPrefix(message, dataSection), r.next))
		r.next++
	})
	return cmp.Or(err, wrong)
}
