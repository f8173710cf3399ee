package transfer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// remoteStream is the source or the target of a copy. Each subscription has its own connection, so no delivery precedes a response.
type remoteStream struct {
	ctx     context.Context // ends all connections
	address client.Address
	name    string
	stalled func() // is called from time to time while a confirm is overdue

	conn      *streamclient.Conn // for requests and publishes
	reference string             // of the publisher that conn has, if any
}

func (r *remoteStream) dial(ctx context.Context) (*streamclient.Conn, error) {
	a := r.address
	socket, err := client.Connect(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("connect to the stream protocol at %s: %w", a.Host, err)
	}
	c := streamclient.New(socket, 256<<10, client.CallTimeout)
	context.AfterFunc(ctx, c.HangUp)
	if err := c.LogIn("millrace move", a.User, a.Password, a.VHost); err != nil {
		return nil, fmt.Errorf("log in to vhost %s at %s as %s: %w", display.Name(a.VHost), a.Host, display.Name(a.User), err)
	}
	return c, nil
}

// connect opens conn, or replaces it.
func (r *remoteStream) connect() (err error) {
	if r.conn != nil {
		r.conn.HangUp()
	}
	r.reference = ""
	r.conn, err = r.dial(r.ctx)
	return err
}

// call makes a request that may be repeated. A balancer may have closed the connection while it was idle during a long read.
func (r *remoteStream) call(key wire.Key, fields ...any) (wire.Frame, error) {
	f, err := r.conn.Call(key, fields...)
	if err == nil || errors.As(err, new(wire.Code)) {
		return f, err
	}
	if err := r.connect(); err != nil {
		return f, err
	}
	return r.conn.Call(key, fields...)
}

// statistic returns an offset from the stream's statistics, or -1 if the stream is empty.
func (r *remoteStream) statistic(name string) (int64, error) {
	stats, err := r.call(wire.StreamStats, r.name)
	for range stats.Count(10, wire.MaxItems) {
		if key, value := stats.Text(), stats.Uint64(); key == name {
			return int64(value), err
		}
	}
	return -1, cmp.Or(err, wire.ErrMalformed)
}

func (r *remoteStream) first() (int64, error) { return r.statistic("first_chunk_id") }

// end returns the offset after the stream's newest chunk, or 0 if it is empty.
func (r *remoteStream) end() (end uint64, err error) {
	last, err := r.statistic("committed_chunk_id")
	if last < 0 || err != nil {
		return 0, err
	}
	note := func(at offsetRange, _ []byte) bool {
		end = at.end
		return false
	}
	err = r.subscribe(wire.Start{Kind: wire.StartOffset, Value: uint64(last)}, 1, note)
	if errors.Is(err, os.ErrDeadlineExceeded) { // the broker delivers only chunks with messages
		err = r.subscribe(wire.Start{Kind: wire.StartLast}, 1, note)
	}
	return end, err
}

// sequence returns a publisher's last id, or 0.
func (r *remoteStream) sequence(reference string) (uint64, error) {
	f, err := r.call(wire.QuerySequence, reference, r.name)
	return f.Uint64(), err
}

func (r *remoteStream) stored(name string) (offset uint64, found bool, err error) {
	f, err := r.call(wire.QueryOffset, name, r.name)
	if errors.Is(err, wire.NoOffset) {
		return 0, false, nil
	}
	return f.Uint64(), err == nil, err
}

// store stores an offset. StoreOffset has no response, so a query on the same connection must follow.
func (r *remoteStream) store(name string, offset uint64) error {
	if err := r.conn.Send(wire.StoreOffset, name, r.name, offset); err != nil {
		return err
	}
	if _, err := r.conn.Call(wire.QueryOffset, name, r.name); !errors.Is(err, wire.NoOffset) { // RabbitMQ may answer before it stores
		return err
	}
	return nil
}

// subscribe calls visit with each chunk from a start on, until it returns false. RabbitMQ's own records, such as stored offsets, take offsets
// too. They are visited without entries, so that they can be told from messages that retention has removed.
func (r *remoteStream) subscribe(start wire.Start, credit uint16, visit func(at offsetRange, entries []byte) bool) error {
	ctx, hangUp := context.WithCancel(r.ctx)
	defer hangUp()
	c, err := r.dial(ctx)
	if err != nil {
		return err
	}
	_, err = c.Call(wire.Subscribe, uint8(0), r.name, start, credit, map[string]string{"chunk_selector": "all", "nested-headers": "true"})
	for ; err == nil; err = c.Send(wire.Credit, uint8(0), uint16(1)) {
		f, err := c.Expect(wire.Deliver)
		f.Uint8()
		head := f
		chunk, entries := f.Chunk()
		if err = cmp.Or(err, f.Err()); err != nil {
			return fmt.Errorf("read from %s: %w", r.address.Host, err)
		}
		if _, kind := head.Uint8(), head.Uint8(); kind != 0 {
			entries = nil
		}
		if !visit(offsetRange{chunk.First, chunk.First + uint64(chunk.Messages)}, entries) {
			return nil
		}
	}
	return err
}

// read calls visit with the entries that overlap a range, which must not go beyond the stream's end. It calls missing, unless that is nil, with the
// offsets that the broker skips. A broker may drop a slow reader, so read subscribes again as long as it makes progress.
func (r *remoteStream) read(want offsetRange, visit func(at offsetRange, entry []byte) error, missing func(offsetRange) error) error {
	for want.first < want.end {
		var failed error
		began := want.first
		err := r.subscribe(wire.Start{Kind: wire.StartOffset, Value: began}, 32, func(chunk offsetRange, rest []byte) bool {
			if chunk.first > want.first && missing != nil {
				failed = missing(offsetRange{want.first, min(chunk.first, want.end)})
			}
			for next := chunk.first; len(rest) > 0 && next < want.end && failed == nil; {
				var entry []byte
				if entry, rest = bundle.CutEntry(rest); entry == nil {
					failed = wire.ErrMalformed
					break
				}
				at := offsetRange{next, next + uint64(bundle.Count(entry))}
				if next = at.end; next > want.first {
					failed = visit(at, entry)
				}
			}
			want.first = max(want.first, chunk.end)
			return failed == nil && want.first < want.end
		})
		if want.first == began && errors.Is(err, os.ErrDeadlineExceeded) {
			err = r.explainSilence(began, err)
		}
		if failed != nil || want.first == began || errors.As(err, new(wire.Code)) { // after a code, the name may mean another stream
			return cmp.Or(failed, err)
		}
	}
	return nil
}

// explainSilence replaces the timeout of a subscription if the network is not the cause. A broker pauses a reader whose cold messages it
// cannot get, and the protocol has no frame that says so.
func (r *remoteStream) explainSilence(offset uint64, timeout error) error {
	if _, err := r.first(); err != nil {
		return timeout
	}
	return fmt.Errorf("%s answers, but has not delivered offset %d for %v. If that is a cold message, its object may be missing, damaged or "+
		"unreachable; 'millrace attention' on that broker says which while a reader waits for it", r.address.Host, offset, client.CallTimeout)
}

// idSize is the size of the publishing id before each entry of a batch.
const idSize = 8

func appendEntry(batch []byte, id uint64, entry []byte) []byte {
	return append(binary.BigEndian.AppendUint64(batch, id), entry...)
}

var errEntryRefused = errors.New("the target refuses it")

// publish sends a batch in one frame, and waits for its confirms. It returns errEntryRefused if the broker refuses the frame for its content.
// It tries a lost connection once more: the broker drops entries that it has already.
func (r *remoteStream) publish(reference string, entries int, batch []byte) (err error) {
	if entries == 0 {
		return nil
	}
	frame := wire.End(append(wire.Append(nil, wire.Publish, uint8(0), entries), batch...), 0)
	for range 2 {
		if err = r.publishAs(reference); err != nil {
			return err
		}
		if err = r.conn.Write(frame); err == nil {
			err = r.awaitConfirms(entries)
		}
		code, hasCode := errors.AsType[wire.Code](err)
		if err == nil || hasCode && code != wire.PreconditionFailed && code != wire.FrameTooLarge {
			return err
		}
		if failed := r.connect(); failed != nil { // also drops the rest of a refusal
			return failed
		}
		if hasCode {
			return fmt.Errorf("%w (%d bytes): %w", errEntryRefused, len(batch), code)
		}
	}
	if len(frame) > r.conn.FrameMax { // the broker has closed the connection before its reason could be read
		return fmt.Errorf("%w (%d bytes): %w", errEntryRefused, len(batch), wire.FrameTooLarge)
	}
	return err
}

func (r *remoteStream) publishAs(reference string) error {
	if r.reference == reference {
		return nil
	}
	if r.reference != "" {
		if _, err := r.conn.Call(wire.DeletePublisher, uint8(0)); err != nil {
			return err
		}
	}
	_, err := r.call(wire.DeclarePublisher, uint8(0), reference, r.name)
	r.reference = reference
	return err
}

// awaitConfirms has no time limit, since the line may be slow or the broker may block publishers.
func (r *remoteStream) awaitConfirms(entries int) error {
	for entries > 0 {
		switch f, err := r.conn.Expect(wire.PublishConfirm); {
		case errors.Is(err, os.ErrDeadlineExceeded):
			r.stalled()
		case err != nil:
			return err
		default:
			f.Uint8()
			entries -= int(f.Uint32())
		}
	}
	return nil
}
