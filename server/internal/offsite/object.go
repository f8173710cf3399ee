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

	"github.com/millrace-mq/millrace/segment"
)

var (
	// ErrDamaged matches the error for an object that is not as it was written.
	ErrDamaged = errors.New("the object is damaged")
	// ErrKey matches the error for an object that the given keys, or the lack of them, do not fit.
	ErrKey = errors.New("wrong key")
)

const (
	magic   = "MRBK"
	version = 1

	versionAt    = 4
	compressedAt = 5
	keyAt        = 6
	nonceAt      = 14
	headerBytes  = 26
	tagBytes     = 16

	maxContentBytes = segment.MaxBatch + 64<<20 // a nearly full chunk, and then the largest batch
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// encoders is a pool so that all groups share the memory, and an idle broker frees it.
	encoders = sync.Pool{New: func() any { return new(encoder) }}
)

// encoder turns content into objects. The zero value is ready.
type encoder struct{ buf []byte }

// encode returns the object, which is valid until the next call. It uses S2 because zstd's fastest level took a fifth of a busy broker's
// CPU time.
func (e *encoder) encode(k key, name string, content []byte) []byte {
	header := [headerBytes]byte{versionAt: version}
	copy(header[:], magic)
	if size := headerBytes + s2.MaxEncodedLen(len(content)) + tagBytes + crc32.Size; cap(e.buf) < size {
		e.buf = make([]byte, 0, size+min(size, ChunkBytes)/4) // full chunks differ a little in size
	}
	object := append(e.buf[:0], header[:]...)
	if n := len(s2.Encode(object[headerBytes:cap(object)], content)); n < len(content) {
		object[compressedAt] = 1
		object = object[:headerBytes+n]
	} else {
		object = append(object, content...)
	}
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
	if err != nil || object[compressedAt] == 0 {
		return content, err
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
