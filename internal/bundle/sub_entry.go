package bundle

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// MaxUnpacked is the most bytes that a sub-entry may unpack to.
const MaxUnpacked = 64 << 20

// The codecs of sub-entries. Snappy and LZ4 use their frame formats.
const (
	codecNone = iota
	codecGzip
	codecSnappy
	codecLZ4
	codecZstd

	codecErased = 7 // no client may send it: see erase.go
)

func codecOf(entry []byte) byte { return entry[0] >> 4 & 7 }

func unpackedSize(entry []byte) int {
	if codecOf(entry) == codecNone {
		return len(entry) - subEntryHead
	}
	return int(binary.BigEndian.Uint32(entry[3:]))
}

// Check returns an error unless a sub-entry unpacks to the messages that it announces, none larger than maxMessage. It does not hold
// them in memory.
func Check(entry []byte, maxMessage int) error {
	return decode(entry, func(r *bufio.Reader) error {
		left := unpackedSize(entry)
		for range Count(entry) {
			head, err := r.Peek(MessageHead)
			if err != nil {
				return err
			}
			size := int(binary.BigEndian.Uint32(head))
			if left -= MessageHead + size; left < 0 || size > maxMessage {
				return fmt.Errorf("a message of %d bytes is too large", size)
			}
			if _, err := r.Discard(MessageHead + size); err != nil {
				return err
			}
		}
		if _, err := r.ReadByte(); err != io.EOF {
			return cmp.Or(err, errors.New("bytes follow the last message"))
		}
		return nil
	})
}

// Unpack returns the messages of an entry, each with its head. They are in the entry itself, or else in buffer. An erased entry has none.
func Unpack(entry []byte, buffer *bytes.Buffer) ([]byte, error) {
	switch {
	case !IsSubEntry(entry):
		return entry, nil
	case codecOf(entry) == codecNone:
		return entry[subEntryHead:], nil
	case codecOf(entry) == codecErased:
		return nil, nil
	}
	buffer.Reset()
	err := decode(entry, func(r *bufio.Reader) error {
		_, err := buffer.ReadFrom(io.LimitReader(r, int64(unpackedSize(entry))))
		return err
	})
	return buffer.Bytes(), err
}

// decoder keeps the codecs' buffers between sub-entries.
type decoder struct {
	in     bytes.Reader
	out    bufio.Reader
	gzip   gzip.Reader
	snappy *s2.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

var (
	decoders = sync.Pool{New: func() any { return new(decoder) }}
	// turns bounds the decoders in use, because each may need a window of several megabytes.
	turns = make(chan struct{}, runtime.GOMAXPROCS(0))
)

// decode calls read with the unpacked bytes of a sub-entry.
func decode(entry []byte, read func(*bufio.Reader) error) error {
	if Count(entry) == 0 || unpackedSize(entry) > MaxUnpacked {
		return fmt.Errorf("a sub-entry has %d messages in %d bytes; it needs one, and may have %d bytes", Count(entry), unpackedSize(entry), MaxUnpacked)
	}
	turns <- struct{}{}
	d := decoders.Get().(*decoder)
	defer func() {
		d.in.Reset(nil)
		decoders.Put(d)
		<-turns
	}()
	d.in.Reset(entry[subEntryHead:])
	r, err := d.open(codecOf(entry))
	if err == nil {
		d.out.Reset(r)
		err = read(&d.out)
	}
	if err != nil {
		return fmt.Errorf("a sub-entry does not unpack: %w", err)
	}
	return nil
}

func (d *decoder) open(codec byte) (r io.Reader, err error) {
	switch codec {
	case codecNone:
		return &d.in, nil
	case codecGzip:
		return &d.gzip, d.gzip.Reset(&d.in)
	case codecSnappy:
		if d.snappy == nil {
			d.snappy = s2.NewReader(nil, s2.ReaderMaxBlockSize(64<<10))
		}
		d.snappy.Reset(&d.in)
		return d.snappy, nil
	case codecLZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&d.in)
		return d.lz4, nil
	case codecZstd:
		if d.zstd == nil {
			if d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(MaxUnpacked/2)); err != nil {
				return nil, err
			}
		}
		return d.zstd, d.zstd.Reset(&d.in)
	}
	return nil, fmt.Errorf("unknown compression %d", codec)
}

// EachMessage calls visit with each message in a run of entries, without its head. It unpacks sub-entries into buffer.
func EachMessage(entries []byte, buffer *bytes.Buffer, visit func(message []byte)) (err error) {
	var entry, unpacked []byte
	for len(entries)+len(unpacked) > 0 && err == nil {
		inside := len(unpacked) > 0
		if inside {
			entry, unpacked = CutEntry(unpacked)
		} else {
			entry, entries = CutEntry(entries)
		}
		switch {
		case entry == nil || inside && IsSubEntry(entry):
			return errors.New("an entry has a wrong length")
		case IsSubEntry(entry):
			unpacked, err = Unpack(entry, buffer)
		default:
			visit(entry[MessageHead:])
		}
	}
	return err
}
