package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace-mq/millrace/internal/units"
)

var (
	// ErrNotArchive is the error of a stream that does not begin as an archive does.
	ErrNotArchive = errors.New("not a message archive, or an unknown version of one")
	// ErrCutOff is the error of an archive that has no end.
	ErrCutOff = errors.New("incomplete: the end of the archive is missing")

	errMalformed = errors.New("malformed fields")
)

// Damage is the error for a part of an archive that cannot be read. The Reader goes on behind it when it is asked for the
// next message.
type Damage struct {
	Offset int64  // where the damaged block begins
	Reason string // in words
}

// Error tells where the damage is and what it is.
func (d *Damage) Error() string {
	return fmt.Sprintf("archive damaged at byte %d: %s", d.Offset, d.Reason)
}

// Reader reads an archive from a stream, and those that stand behind it, as cat joins them.
type Reader struct {
	in      *bufio.Reader
	decoder *zstd.Decoder
	head    Head   // of the present archive
	totals  Totals // of what was read of it
	before  Totals // of the archives before
	number  int    // of the present archive, from 1
	end     Totals // of all, as their ends state them
	ended   bool   // the present archive has
	damaged bool   // something of it has been passed over
	offset  int64
	next    uint32 // number of the block that is to come
	stored  bytes.Buffer
	raw     []byte // of the block
	rest    []byte // of raw
	at      int64  // where the block began
	message Message
	names   names
	failed  error // for good
}

// NewReader begins to read an archive: its head has been read when it returns.
func NewReader(in io.Reader) (*Reader, error) {
	decoder, err := newDecoder()
	if err != nil {
		return nil, fmt.Errorf("archive: %w", err)
	}
	r := &Reader{in: bufio.NewReaderSize(in, 256<<10), decoder: decoder, names: names{}}
	if begin, err := r.in.Peek(len(magic)); err != nil && !atEnd(err) {
		return nil, fmt.Errorf("archive: %w", err)
	} else if string(begin) != magic {
		return nil, ErrNotArchive
	}
	return r, r.begin()
}

// begin reads the head of an archive, which is there by its magic number.
func (r *Reader) begin() error {
	r.discard(len(magic))
	r.before.join(r.totals)
	r.number++
	r.head, r.totals, r.next, r.ended, r.damaged = Head{}, Totals{}, 0, false, false
	b, err := r.block()
	if err == nil && b.kind != typeHead {
		err = &Damage{r.at, "the archive does not begin with its header"}
	}
	if err == nil && r.head.decode(r.raw) != nil {
		err = &Damage{r.at, "the archive's header cannot be read"}
	}
	return err
}

// Head says what the archive is: of several, the one that the last message came from.
func (r *Reader) Head() Head { return r.head }

// Archives is how many archives have been begun.
func (r *Reader) Archives() int { return r.number }

// Totals count what was read so far.
func (r *Reader) Totals() Totals {
	t := r.before
	t.join(r.totals)
	return t
}

// Next returns the next message, which holds until Next is called again. io.EOF says that there is no more, and that all
// that the archives' ends count was there. A [*Damage] is for a part that cannot be read; call Next again to go on behind
// it. Other errors, among them [ErrCutOff], end it.
func (r *Reader) Next() (*Message, error) {
	for r.failed == nil {
		if len(r.rest) == 0 {
			if err := r.advance(); err != nil {
				return nil, err
			}
			continue
		}
		number, kind, n := protowire.ConsumeTag(r.rest)
		if n < 0 {
			return nil, r.spoiled()
		}
		size := protowire.ConsumeFieldValue(number, kind, r.rest[n:])
		if size < 0 {
			return nil, r.spoiled()
		}
		value := r.rest[n : n+size]
		r.rest = r.rest[n+size:]
		if number != messagesMessage {
			continue
		}
		data, n := protowire.ConsumeBytes(value)
		if n < 0 || kind != protowire.BytesType || r.message.decode(data, r.names) != nil {
			return nil, r.spoiled()
		}
		r.totals.Add(&r.message)
		return &r.message, nil
	}
	return nil, r.failed
}

// spoiled gives up what is left of a block whose checksum holds, but not what it says.
func (r *Reader) spoiled() error {
	r.rest, r.damaged = nil, true
	return &Damage{r.at, "the block's messages cannot be read"}
}

// advance reads the next block. One behind a gap is used, and then the gap is told of.
func (r *Reader) advance() error {
	if r.ended {
		return r.another()
	}
	expected := r.next
	b, err := r.block()
	if err != nil {
		return err
	}
	if b.number != expected {
		r.damaged = true
		err = &Damage{r.at, fmt.Sprintf("found block %d instead of block %d", b.number, expected)}
	}
	switch b.kind {
	case typeMessages:
		r.rest = r.raw
	case typeHead: // of an archive whose beginning is lost
		r.head = Head{}
		_ = r.head.decode(r.raw)
		err = &Damage{r.at, "a second header"}
	case typeEnd:
		r.ended = true
		var end Totals
		if end.decode(r.raw) != nil {
			return &Damage{r.at, "the message count at its end cannot be read"}
		}
		r.end.join(end)
		if r.totals != end && !r.damaged {
			r.failed = fmt.Errorf("archive: expected %s, found %d", units.Count(end.Messages, "message"), r.totals.Messages)
			return r.failed
		}
	default:
		if b.flags&flagOptional == 0 {
			r.failed = fmt.Errorf("archive at %d: block type %d needs a newer millrace", r.at, b.kind)
		}
	}
	return err
}

// another goes on with the archive that stands behind the present one, if there is one.
func (r *Reader) another() error {
	start := r.offset
	for {
		some, err := r.in.Peek(r.in.Size())
		if err != nil && !atEnd(err) {
			r.failed = fmt.Errorf("archive: %w", err)
			return r.failed
		}
		next := bytes.Index(some, []byte(magic))
		switch {
		case next == 0 && r.offset == start:
			return r.begin()
		case next == 0:
			return &Damage{start, "unexpected data after the end of the archive"}
		case next > 0:
			r.discard(next)
		case err == nil:
			r.discard(len(some) - len(magic) + 1)
		default: // nothing follows
			r.discard(len(some))
			if r.failed = io.EOF; r.offset > start {
				return &Damage{start, "unexpected data after the end of the archive"}
			}
			return r.failed
		}
	}
}

// Expected counts what the archives' ends say that they hold; ok is false while the end has not been read.
func (r *Reader) Expected() (t Totals, ok bool) { return r.end, r.ended }

// block reads the next block to raw.
func (r *Reader) block() (block, error) {
	r.at = r.offset
	head, err := r.in.Peek(blockHeadSize)
	if err != nil {
		return block{}, r.cutOff(err)
	}
	if string(head[:len(magic)]) == magic {
		r.ended = true
		return block{}, &Damage{r.at, tooEarly}
	}
	b, ok := parseBlock(head)
	if !ok {
		return block{}, r.search()
	}
	r.discard(blockHeadSize)
	r.stored.Reset()
	n, err := io.CopyN(&r.stored, r.in, int64(b.stored)) // grows with what is there, not with what was said
	r.offset += n
	if damage := r.giveBack(b.crc); damage != nil {
		return block{}, damage
	}
	if err != nil {
		return block{}, r.cutOff(err)
	}
	r.next = b.number + 1
	reason := ""
	switch {
	case crc32.Checksum(r.stored.Bytes(), castagnoli) != b.crc:
		reason = "checksum mismatch"
	case b.flags&^knownFlags != 0:
		reason = "the block has flags from a newer version"
	case b.flags&flagZstd == 0:
		r.raw = append(r.raw[:0], r.stored.Bytes()...)
	default:
		if r.raw, err = r.decoder.DecodeAll(r.stored.Bytes(), r.raw[:0]); err != nil {
			reason = err.Error()
		}
	}
	if reason == "" && len(r.raw) != int(b.raw) {
		reason = fmt.Sprintf("it has %d bytes instead of %d", len(r.raw), b.raw)
	}
	if reason != "" {
		r.damaged = true
		return block{}, &Damage{r.at, reason}
	}
	return b, nil
}

const tooEarly = "another archive begins before the end of this one"

// giveBack looks whether what should be a block's payload was cut off, and has the next archive in it. That is read again.
func (r *Reader) giveBack(crc uint32) error {
	stored := r.stored.Bytes()
	next := bytes.Index(stored, []byte(magic+beginning))
	if next < 0 || crc32.Checksum(stored, castagnoli) == crc {
		return nil
	}
	again := bytes.NewReader(bytes.Clone(stored[next:]))
	r.offset -= again.Size()
	r.in = bufio.NewReaderSize(io.MultiReader(again, r.in), r.in.Size())
	r.ended = true
	return &Damage{r.at, tooEarly}
}

// search goes to the next head that is sound.
func (r *Reader) search() error {
	r.damaged = true
	damage := &Damage{r.at, "the header of a block is damaged"}
	for {
		r.discard(1)
		some, err := r.in.Peek(r.in.Size())
		if err != nil && !atEnd(err) {
			r.failed = fmt.Errorf("archive: %w", err)
			return r.failed
		}
		next := bytes.Index(some, []byte(beginning))
		switch {
		case next >= 0 && len(some)-next >= blockHeadSize:
			r.discard(next)
			if b, ok := parseBlock(some[next:]); ok {
				r.next = b.number // what is missing has been told of
				return damage
			}
		case len(some) < blockHeadSize || err != nil:
			r.discard(len(some))
			return damage // the next call finds the end missing
		case next >= 0:
			r.discard(next - 1)
		default:
			r.discard(len(some) - len(beginning))
		}
	}
}

func (r *Reader) discard(n int) {
	n, _ = r.in.Discard(max(n, 0)) // it is in the buffer
	r.offset += int64(n)
}

// cutOff is the error for a stream that ends before the archive does.
func (r *Reader) cutOff(err error) error {
	r.failed = fmt.Errorf("archive: %w", err)
	if atEnd(err) {
		r.failed = fmt.Errorf("archive: %w: it ends at byte %d, after %s", ErrCutOff, r.at, units.Count(r.Totals().Messages, "message"))
	}
	return r.failed
}

func atEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }
