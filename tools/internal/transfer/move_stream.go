package transfer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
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
	var failures []error
	for _, name := range plan.queues {
		s := streamCopy{move: m, name: name}
		err := s.run(ctx, from, to)
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		for _, failure := range append(s.gaps, err) {
			if failure != nil {
				failures = append(failures, fmt.Errorf("stream %s: %w", display.Name(name), failure))
			}
		}
		if s.target.conn == nil { // the other streams would fail in the same way
			break
		}
	}
	return inOneLine(failures...)
}

// copyReference names the copy's publisher on the target. An entry's publishing id is the source's offset after it. So the target records
// the copy's position together with each message, and a repeated run adds nothing twice.
const copyReference = "millrace move"

// streamCopy copies one stream.
type streamCopy struct {
	*move
	name           string
	source, target remoteStream
	consumers      []*copiedConsumer

	done, end uint64         // offsets of the source: the copy has passed all before done, and the run stops at end
	refused   []refusedEntry // in this run or an earlier one, oldest first
	missing   []offsetRange  // that the source did not deliver in this run, oldest first
	gaps      []error        // fail the command, but do not stop it
	copied    int            // messages

	batch []byte // the ids and entries of the next Publish
}

// offsetRange is the offsets from first up to end, without end.
type offsetRange struct{ first, end uint64 }

func (r offsetRange) String() string {
	if r.end == r.first+1 {
		return fmt.Sprint("offset ", r.first)
	}
	return fmt.Sprintf("offsets %d to %d", r.first, r.end-1)
}

func (s *streamCopy) run(ctx context.Context, from, to client.Address) error {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	s.source, s.target = remoteStream{ctx: ctx, address: from, name: s.name}, remoteStream{ctx: ctx, address: to, name: s.name}
	s.target.stalled = func() {
		s.warn("%s has not confirmed yet, perhaps because it blocks publishers; waiting", to.Host)
	}
	for _, step := range []func() error{s.source.connect, s.target.connect, s.readOffsets, s.openTarget, s.checkEarlierCopy, s.retryRefused, s.copy} {
		if err := step(); err != nil {
			return err
		}
	}
	if err := s.printf("stream %s: %s copied to %s\n", display.Name(s.name), units.Count(s.copied, "message"), to.Host); err != nil {
		return err
	}
	return cmp.Or(s.translateOffsets(), s.refusalError())
}

func (s *streamCopy) printf(format string, args ...any) error {
	return display.Printf(s.command.OutOrStdout(), format, args...)
}

func (s *streamCopy) warn(format string, args ...any) {
	display.Warn(s.command, "stream %s: %s", display.Name(s.name), fmt.Sprintf(format, args...))
}

// readOffsets finds the consumers' offsets, and then the end of the source, which is therefore past them.
func (s *streamCopy) readOffsets() (err error) {
	for _, name := range s.streams.consumers {
		switch offset, found, err := s.source.stored(name); {
		case err != nil:
			return fmt.Errorf("source: %w", err)
		case found:
			s.consumers = append(s.consumers, &copiedConsumer{name: name, stored: offset})
		default:
			command.Undone(s.command, "stream %s has no stored offset for %s; if that is an AMQP consumer tag, use 'millrace offset set' on the target", display.Name(s.name), display.Name(name))
		}
	}
	if s.end, err = s.source.end(); err != nil {
		return fmt.Errorf("source: %w", err)
	}
	return nil
}

// openTarget finds out how far earlier runs have come.
func (s *streamCopy) openTarget() error {
	first, err := s.target.first()
	if errors.Is(err, wire.NoStream) && s.declare {
		_, err = s.target.conn.Call(wire.Create, s.name, 0)
	}
	if err == nil {
		s.done, err = s.target.sequence(copyReference)
	}
	if err == nil {
		err = s.loadRefused()
	}
	switch {
	case err != nil:
		return fmt.Errorf("target: %w", err)
	case s.done == 0 && first >= 0 && len(s.refused) == 0: // this also catches a copy to the source itself
		return errors.New("target: it has messages already, and they are not from an earlier copy")
	case s.done > s.end:
		return errors.New("target: it has a copy of a longer stream than the source's")
	}
	return nil
}

var errOtherStream = errors.New("the target lacks the last message of the earlier copy; " +
	"if the source was created again or restored, copy it to a new stream")

// checkEarlierCopy looks on the target for the last entry that an earlier run copied. A source that was deleted and created again has other
// messages at those offsets, and they must not be skipped.
func (s *streamCopy) checkEarlierCopy() error {
	source := backwardReader{stream: &s.source, end: s.done}
	last, ok := source.previous()
	if !ok { // retention has removed it, or there was no earlier run
		return source.err
	}
	end, err := s.target.end()
	if err != nil || end == 0 {
		return err
	}
	target := backwardReader{stream: &s.target, end: end}
	for e, ok := target.previous(); ok && last.end == s.done; e, ok = target.previous() {
		if e.hash == last.hash {
			return nil
		}
	}
	return cmp.Or(target.err, errOtherStream)
}

// copy copies the new entries as they are.
func (s *streamCopy) copy() error {
	before, err := s.target.end()
	if err != nil {
		return err
	}
	if n := len(s.refused); n > 0 {
		s.done = max(s.done, s.refused[n-1].end)
	}
	if err := s.source.read(offsetRange{s.done, s.end}, s.add, s.noteMissing); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.done = max(s.done, s.end)
	first, err := s.target.first()
	if dropped := first - int64(before); dropped > 0 && dropped < int64(s.copied) { // a restore makes offsets jump much further
		command.Undone(s.command, "stream %s: the target's retention has already removed the copies before its offset %d", display.Name(s.name), first)
	}
	return err
}

// noteMissing reports offsets that the source has skipped.
func (s *streamCopy) noteMissing(r offsetRange) error {
	if r.first == 0 { // a first copy begins wherever the source does
		return nil
	}
	first, err := s.source.first()
	s.missing = append(s.missing, r)
	if first <= int64(r.first) {
		s.warn("the source has no messages at %v, as after a restore or a repair", r)
		return err
	}
	s.warn("the source's retention removed %v before the copy reached them", r)
	s.gaps = append(s.gaps, fmt.Errorf("the copy lacks the source's %v; raise the source's retention, or copy more often", r))
	return err
}

// add adds an entry to the batch. An entry that exceeds the target's frame size goes alone, since it cannot be split.
func (s *streamCopy) add(at offsetRange, entry []byte) error {
	if len(s.batch)+idSize+len(entry) > min(s.target.conn.FrameMax, 1<<20)/2 {
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.batch = appendEntry(s.batch, at.end, entry)
	return nil
}

func (s *streamCopy) flush() error {
	batch := s.batch
	s.batch = s.batch[:0]
	return s.send(batch)
}

// send publishes a batch. Brokers refuse a whole frame for one entry, so send halves a refused batch until it has found that entry.
func (s *streamCopy) send(batch []byte) error {
	var entries, messages, middle int
	for rest := batch; len(rest) > 0; entries++ {
		if at := len(batch) - len(rest); middle < len(batch)/2 {
			middle = at
		}
		var entry []byte
		entry, rest = bundle.CutEntry(rest[idSize:])
		messages += bundle.Count(entry)
	}
	switch err := s.target.publish(copyReference, entries, batch); {
	case !errors.Is(err, errEntryRefused):
		s.copied += messages
		return err
	case entries == 1:
		end := binary.BigEndian.Uint64(batch)
		return s.setAside(offsetRange{end - uint64(messages), end}, err)
	}
	if err := s.send(batch[:middle]); err != nil {
		return err
	}
	return s.send(batch[middle:])
}
