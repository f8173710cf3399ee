package transfer

import (
	"bytes"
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
	earlier        *streamclient.Conn // reads the target
	consumers      []copiedConsumer

	done, end uint64 // offsets of the source: the target has all before done, and the run stops at end
	skipped   uint64 // messages before done that the source still has
	matched   bool   // the last of them was found on the target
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
		return nil, fmt.Errorf("log in to vhost %s at %s as %s: %w", display.Name(a.VHost), a.Host, display.Name(a.User), err)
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
	if s.earlier, err = dialStream(ctx, to); err != nil {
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
func (s *streamCopy) readSource() (err error) {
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
	s.end, err = s.endOffset(s.source)
	return err
}

// endOffset returns the offset after a stream's newest message, or 0 if it is empty. Call it once for a connection.
func (s *streamCopy) endOffset(c *streamclient.Conn) (uint64, error) {
	if first, err := s.firstOffset(c); first < 0 || err != nil {
		return 0, err
	}
	// The last chunk in the statistics may hold only RabbitMQ's stored offsets, and is then never delivered.
	if _, err := c.Call(wire.Subscribe, uint8(1), s.name, wire.Start{Kind: wire.StartLast}, uint16(1), 0); err != nil {
		return 0, err
	}
	last, _, err := nextChunk(c)
	return last.First + uint64(last.Messages), err
}

func nextChunk(c *streamclient.Conn) (wire.Chunk, []byte, error) {
	f, err := c.Expect(wire.Deliver)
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
	chunk, rest, err := nextChunk(s.source)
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
			if s.skipped += uint64(bundle.Count(entry)); next == s.done {
				err = s.match(entry)
			}
			continue
		}
		if next-uint64(bundle.Count(entry)) < s.done || s.skipped > 0 && !s.matched {
			return 0, errOtherStream
		}
		if len(s.frame)+len(entry) > min(s.target.FrameMax, 1<<20)/2 {
			err = s.flush()
		}
		s.frame = append(binary.BigEndian.AppendUint64(s.frame, next), entry...)
		s.entries, s.copied = s.entries+1, s.copied+bundle.Count(entry)
	}
	return next, err
}

var errOtherStream = errors.New("the target lacks the last message of the earlier copy; if the source was created again, copy it to a new stream")

// match checks that the target has the last entry that an earlier run copied. A source that was deleted and created again has other messages
// at those offsets, and they must not be skipped.
func (s *streamCopy) match(entry []byte) error {
	c, next := s.earlier, s.skipped-1 // the entry cannot end sooner
	end, err := s.endOffset(c)
	if err == nil {
		_, err = c.Call(wire.Subscribe, uint8(0), s.name, wire.Start{Kind: wire.StartOffset, Value: next}, uint16(1), 0)
	}
	for next < end && err == nil {
		chunk, entries, failed := nextChunk(c)
		if s.matched = bytes.Contains(entries, entry); s.matched {
			return nil
		}
		next, err = chunk.First+uint64(chunk.Messages), cmp.Or(failed, c.Send(wire.Credit, uint8(0), uint16(1)))
	}
	return cmp.Or(err, errOtherStream)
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
		if err == nil && offset >= c.had {
			err = display.Printf(s.command.OutOrStdout(), "  %s: keeps its later offset %d\n", display.Name(c.name), offset)
		} else if err == nil {
			err = display.Printf(s.command.OutOrStdout(), "  %s: offset %d is now %d\n", display.Name(c.name), c.stored, offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
