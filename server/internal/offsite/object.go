package offsite

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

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
	encoders     = sync.Pool{New: func() any { return new(encoder) }}
	decompressor = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxContentBytes))
	})
)

// encoder turns content into objects. The zero value is ready.
type encoder struct {
	zstd *zstd.Encoder
	buf  []byte
}

// encode returns the object, which is valid until the next call.
func (e *encoder) encode(k key, name string, content []byte) (object []byte, err error) {
	if e.zstd == nil {
		e.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithEncoderCRC(false), zstd.WithWindowSize(512<<10))
		if err != nil {
			return nil, err
		}
	}
	header := [headerBytes]byte{versionAt: version}
	copy(header[:], magic)
	if e.compressible(content) {
		header[compressedAt] = 1
		object = e.zstd.EncodeAll(content, append(e.buf[:0], header[:]...))
	} else {
		object = slices.Grow(e.buf[:0], headerBytes+len(content)+tagBytes+crc32.Size)
		object = append(append(object, header[:]...), content...)
	}
	if k.aead != nil {
		copy(object[keyAt:], k.id[:])
		nonce := object[nonceAt:headerBytes]
		rand.Read(nonce)
		object = k.aead.Seal(object[:headerBytes], nonce, object[headerBytes:], additionalData(name, object))
	}
	e.buf = binary.LittleEndian.AppendUint32(object, checksum(name, object))
	return e.buf, nil
}

// compressible reports whether samples of the content shrink by a quarter. A smaller gain is not worth the CPU time.
func (e *encoder) compressible(content []byte) bool {
	const samples, sampleBytes = 4, 16 << 10
	if len(content) < 2*samples*sampleBytes {
		return true
	}
	e.buf = e.buf[:0]
	for i := range samples {
		e.buf = e.zstd.EncodeAll(content[len(content)/(2*samples)*(2*i+1):][:sampleBytes], e.buf)
	}
	return len(e.buf) <= samples*sampleBytes*3/4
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
	d, err := decompressor()
	if err != nil {
		return nil, err
	}
	if content, err = d.DecodeAll(content, nil); err != nil {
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
