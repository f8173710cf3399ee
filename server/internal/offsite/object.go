package offsite

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

var (
	// ErrDamaged matches the error for an object that is not as it was written.
	ErrDamaged = cold.ErrDamaged
	// ErrKey matches the error for an object that the given keys, or the lack of them, do not fit.
	ErrKey = errors.New("wrong key")
)

const (
	magic   = "MRBK"
	version = 1

	versionAt   = 4
	keyAt       = 5
	nonceAt     = 13
	headerBytes = 25
	tagBytes    = 16

	frontBytes      = headerBytes + binary.MaxVarintLen32 // for the header and the content's length
	maxContentBytes = segment.MaxBatch + 64<<20           // a nearly full chunk, and then the largest batch
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// encoders is a pool so that all groups share the memory, and an idle broker frees it.
	encoders = sync.Pool{New: func() any { return new(encoder) }}
)

// encoder turns content into an object, piece by piece. The zero value is ready.
type encoder struct {
	buf []byte // frontBytes of space, and then the compressed pieces
	raw int    // their bytes before compression
}

// write compresses a piece. It uses S2 because zstd's fastest level took a fifth of a busy broker's CPU time.
//
// S2 blocks form one block if they are joined without the lengths with which they begin. To save a copy, a piece's length is written over
// the preceding bytes, which are then put back.
func (e *encoder) write(piece []byte) {
	end := max(len(e.buf), frontBytes)
	e.buf = slices.Grow(e.buf, frontBytes+s2.MaxEncodedLen(len(piece))+tagBytes+crc32.Size)[:end]
	var saved [binary.MaxVarintLen64]byte
	at := end - binary.PutUvarint(saved[:], uint64(len(piece)))
	copy(saved[:], e.buf[at:end])
	//lint:ignore SA1019 S2 is the format of stored backups.
	block := s2.Encode(e.buf[at:cap(e.buf)], piece)
	copy(e.buf[at:end], saved[:])
	e.buf, e.raw = e.buf[:at+len(block)], e.raw+len(piece)
}

// encode writes the last piece and empties the encoder. It returns the object, which is valid until the next write.
func (e *encoder) encode(k key, name string, last []byte) []byte {
	e.write(last)
	header := [frontBytes]byte{versionAt: version}
	copy(header[:], magic)
	front := binary.AppendUvarint(header[:headerBytes], uint64(e.raw))
	object := e.buf[frontBytes-len(front):]
	copy(object, front)
	*e = encoder{buf: e.buf[:0]}
	if k.aead != nil {
		copy(object[keyAt:], k.id[:])
		nonce := object[nonceAt:headerBytes]
		rand.Read(nonce)
		object = k.aead.Seal(object[:headerBytes], nonce, object[headerBytes:], additionalData(name, object))
	}
	return binary.LittleEndian.AppendUint32(object, checksum(name, object))
}

// decode returns an object's content. It may overwrite the object.
func decode(keys Keys, name string, object []byte) ([]byte, error) {
	end := len(object) - crc32.Size
	switch {
	case end < headerBytes || string(object[:versionAt]) != magic:
		return nil, fmt.Errorf("%w: it has no backup header", ErrDamaged)
	case binary.LittleEndian.Uint32(object[end:]) != checksum(name, object[:end]):
		return nil, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	case object[versionAt] != version:
		return nil, fmt.Errorf("backup format %d needs a newer version of Millrace", object[versionAt])
	}
	content, err := unseal(keys, name, object[:end])
	if err != nil {
		return nil, err
	}
	if n, err := s2.DecodedLen(content); err != nil || n > maxContentBytes {
		return nil, fmt.Errorf("%w: invalid length", ErrDamaged)
	}
	if content, err = s2.Decode(nil, content); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return content, nil
}

func unseal(keys Keys, name string, object []byte) ([]byte, error) {
	id, content := keyID(object[keyAt:]), object[headerBytes:]
	i := slices.IndexFunc(keys, func(k *key) bool { return k.id == id })
	switch {
	case id == keyID{} && len(keys) == 0:
		return content, nil
	case id == keyID{}: // anyone who can write to the bucket could have made it
		return nil, fmt.Errorf("%w: a key file was given, but the object is not encrypted", ErrKey)
	case len(keys) == 0:
		return nil, fmt.Errorf("%w: the object is encrypted, but no key file was given", ErrKey)
	case i < 0:
		return nil, fmt.Errorf("%w: the object is encrypted with a key that is not in the key file (key id %x)", ErrKey, id)
	}
	content, err := keys[i].aead.Open(content[:0], object[nonceAt:headerBytes], content, additionalData(name, object))
	if err != nil {
		return nil, fmt.Errorf("%w: it was changed after it was encrypted", ErrDamaged)
	}
	return content, nil
}

func additionalData(name string, object []byte) []byte {
	return slices.Concat(object[:headerBytes], []byte(name))
}

func checksum(name string, data []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(name), castagnoli), castagnoli, data)
}
