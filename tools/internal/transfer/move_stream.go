package transfer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/streamclient"
	wire "github.com/millrace-mq/millrace/internal/streamwire"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// streamFlags are the flags of 'millrace move' for streams.
type streamFlags struct {
	enabled   bool
	from, to  string
	consumers []string
}

func (s *streamFlags) declare(f *pflag.FlagSet) {
	f.BoolVar(&s.enabled, "streams", false, "copy the named streams over the stream protocol; the source keeps them")
	f.StringSliceVar(&s.consumers, "offsets-of", nil, "with --streams, translate the stored offsets of these `consumers`")
	f.StringVar(&s.from, "from-stream", "", "`HOST:PORT` of the source's stream protocol, if not 5552, or 5551 for TLS")
	f.StringVar(&s.to, "to-stream", "", "`HOST:PORT` of the target's stream protocol, if not 5552, or 5551 for TLS")
}

func (m *move) checkStreamFlags() error {
	switch s := &m.streams; {
	case !s.enabled && (s.from != "" || s.to != "" || s.consumers != nil):
		return command.Usagef("--offsets-of, --from-stream and --to-stream require --streams")
	case s.enabled && (m.follow || m.definitions != "" || m.withoutUserID):
		return command.Usagef("--streams cannot be used with --follow, --definitions or --without-user-id; run it again to copy newer messages")
	case s.enabled && !m.command.Flags().Changed("to-url"): // another local broker may have the standard port
		return command.Usagef("--streams requires --to-url")
	}
	return nil
}

func (m *move) copyStreams(ctx context.Context, plan vhostMove) error {
	from, to := plan.from, plan.to
	from.Host = cmp.Or(m.streams.from, streamclient.StandardAddress(from.Host, from.TLS != nil))
	to.Host = cmp.Or(m.streams.to, streamclient.StandardAddress(to.Host, to.TLS != nil))
	if from.Host == to.Host && from.VHost == to.VHost {
		return command.Usagef("source and target both have the stream address %s; see --from-stream and --to-stream", to.Host)
	}
	for _, name := range plan.queues {
		s := streamCopy{move: m, name: name}
		if err := s.run(ctx, from, to); err != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("stream %s: %w", display.Name(name), err))
		}
	}
	return nil
}

// copyReference names the copy's publisher on the target. Its publishing ids are the source's offsets, so a repeated run adds nothing twice.
const copyReference = "millrace move"

// streamCopy copies one stream.
//
// The source's offsets may have gaps, so each run reads it from the start and counts the messages that a consumer has had. If the source
// has dropped some since an earlier run, or others have published to the target, the translated offset is too low and never too high.
type streamCopy struct {
	*move
	name           string
	source, target *streamclient.Conn
	consumers      []copiedConsumer

	done, end uint64 // offsets of the source: the target has all before done, and the run stops at end
	frame     []byte // the entries of the next Publish
	entries   int    // in frame
	copied    int    // messages
}

type copiedConsumer struct {
	name        string
	stored, had uint64 // its offset at the source, and the messages up to that
}

func dialStream(ctx context.Context, a client.Address) (*streamclient.Conn, error) {
	socket, err := client.Connect(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("connect to the stream protocol at %s: %w", a.Host, err)
	}
	c := streamclient.New(socket, 256<<10, client.CallTimeout)
	context.AfterFunc(ctx, c.HangUp)
	if err := c.LogIn("millrace move", a.User, a.Password, a.VHost); err != nil {
		return nil, fmt.Errorf("log in at %s: %w", a.Host, err)
	}
	return c, nil
}

func (s *streamCopy) run(ctx context.Context, from, to client.Address) (err error) {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	if s.source, err = dialStream(ctx, from); err != nil {
		return err
	}
	if s.target, err = dialStream(ctx, to); err != nil {
		return err
	}
	if err := s.readSource(); err != nil {
		return fmt.Errorf("source: %w", err)
	}
	if err := s.openTarget(); err != nil {
		return fmt.Errorf("target: %w", err)
	}
	if err := s.copy(); err != nil {
		return err
	}
	if err := display.Printf(s.command.OutOrStdout(), "stream %s: %s copied to %s\n", display.Name(s.name), units.Count(s.copied, "message"), to.Host); err != nil {
		return err
	}
	return s.storeOffsets()
}

// firstOffset returns the offset of a stream's oldest message, or -1 if it is empty.
func (s *streamCopy) firstOffset(c *streamclient.Conn) (int64, error) {
	stats, err := c.Call(wire.StreamStats, s.name)
	for range stats.Count(10, wire.MaxItems) {
		if key, value := stats.Text(), stats.Uint64(); key == "first_chunk_id" {
			return int64(value), err
		}
	}
	return -1, cmp.Or(err, wire.ErrMalformed)
}

// readSource finds the consumers' offsets, and then the end of the stream, which is therefore past them.
func (s *streamCopy) readSource() error {
	for _, name := range s.streams.consumers {
		switch f, err := s.source.Call(wire.QueryOffset, name, s.name); {
		case errors.Is(err, wire.NoOffset):
			display.Warn(s.command, "stream %s has no stored offset for %s", display.Name(s.name), display.Name(name))
		case err != nil:
			return err
		default:
			s.consumers = append(s.consumers, copiedConsumer{name: name, stored: f.Uint64()})
		}
	}
	if first, err := s.firstOffset(s.source); first < 0 || err != nil {
		return err
	}
	// The last chunk in the statistics may hold only RabbitMQ's stored offsets, and is then never delivered.
	if _, err := s.source.Call(wire.Subscribe, uint8(1), s.name, wire.Start{Kind: wire.StartLast}, uint16(1), 0); err != nil {
		return err
	}
	last, _, err := s.nextChunk()
	s.end = last.First + uint64(last.Messages)
	return err
}

func (s *streamCopy) nextChunk() (wire.Chunk, []byte, error) {
	f, err := s.source.Expect(wire.Deliver)
	f.Uint8()
	chunk, entries := f.Chunk()
	return chunk, entries, cmp.Or(err, f.Err())
}

func (s *streamCopy) openTarget() error {
	first, err := s.firstOffset(s.target)
	if errors.Is(err, wire.NoStream) && s.declare {
		_, err = s.target.Call(wire.Create, s.name, 0)
	}
	if err != nil {
		return err
	}
	sequence, err := s.target.Call(wire.QuerySequence, copyReference, s.name)
	switch s.done = sequence.Uint64(); {
	case err != nil:
		return err
	case s.done == 0 && first >= 0: // this also catches a copy to the source itself
		return errors.New("it has messages already, and they are not from an earlier copy")
	case s.done > s.end:
		return errors.New("it has a copy of a longer stream than the source's")
	}
	_, err = s.target.Call(wire.DeclarePublisher, uint8(0), copyReference, s.name)
	return err
}

func (s *streamCopy) copy() error {
	const credit uint16 = 32
	_, err := s.source.Call(wire.Subscribe, uint8(0), s.name, wire.Start{Kind: wire.StartFirst}, credit, 0)
	for next := uint64(0); next < s.end && err == nil; {
		if next, err = s.copyChunk(); err == nil {
			err = s.source.Send(wire.Credit, uint8(0), uint16(1))
		}
	}
	if err != nil {
		return err
	}
	return s.flush()
}

// copyChunk copies the entries of a chunk as they are, and returns the offset after them.
func (s *streamCopy) copyChunk() (next uint64, err error) {
	chunk, rest, err := s.nextChunk()
	for i, c := range s.consumers {
		if c.stored >= chunk.First {
			s.consumers[i].had += min(c.stored+1-chunk.First, uint64(chunk.Messages))
		}
	}
	for next = chunk.First; len(rest) > 0 && err == nil; {
		var entry []byte
		if entry, rest = bundle.CutEntry(rest); entry == nil {
			return 0, wire.ErrMalformed
		}
		if next += uint64(bundle.Count(entry)); next <= s.done {
			continue
		}
		if len(s.frame)+len(entry) > min(s.target.FrameMax, 1<<20)/2 {
			err = s.flush()
		}
		s.frame = append(binary.BigEndian.AppendUint64(s.frame, next), entry...)
		s.entries, s.copied = s.entries+1, s.copied+bundle.Count(entry)
	}
	return next, err
}

// flush publishes the gathered entries, and waits for their confirms.
func (s *streamCopy) flush() error {
	if s.entries == 0 {
		return nil
	}
	err := s.target.Write(wire.End(append(wire.Append(nil, wire.Publish, uint8(0), s.entries), s.frame...), 0))
	for s.frame = s.frame[:0]; s.entries > 0 && err == nil; {
		var f wire.Frame
		f, err = s.target.Expect(wire.PublishConfirm)
		f.Uint8()
		s.entries -= int(f.Uint32())
	}
	return err
}

// storeOffsets stores the translated offsets, which count from 0. It takes no consumer back that has read further on the target.
func (s *streamCopy) storeOffsets() error {
	for _, c := range s.consumers {
		if c.had == 0 {
			display.Warn(s.command, "%s has read none of the copied messages, so it gets no stored offset", display.Name(c.name))
			continue
		}
		f, err := s.target.Call(wire.QueryOffset, c.name, s.name)
		offset := max(f.Uint64(), c.had-1)
		if err == nil || errors.Is(err, wire.NoOffset) {
			err = s.target.Send(wire.StoreOffset, c.name, s.name, offset)
		}
		if err == nil { // StoreOffset has no response
			_, err = s.firstOffset(s.target)
		}
		if err == nil {
			err = display.Printf(s.command.OutOrStdout(), "  %s: offset %d is now %d\n", display.Name(c.name), c.stored, offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
