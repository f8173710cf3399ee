package index

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// Samples are opaque values that the broker stores for its charts. Unlike objects they are read one at a time, so they do not slow down
// a start, and losing one loses no message.

type samplesImage struct {
	key   ObjectKey
	value []byte
}

func appendSamplesKey(dst []byte, k ObjectKey) []byte {
	return binary.BigEndian.AppendUint64(append(dst, prefixSamples, k.Kind), k.ID)
}

// PutSamples stores samples under a key, or removes the key if value is empty. The value is borrowed until Commit returns. If Commit
// fails, the caller must put it again in the next checkpoint.
func (c *Checkpoint) PutSamples(key ObjectKey, value []byte) {
	c.samples = append(c.samples, samplesImage{key, value})
}

// Samples returns a copy of the samples under a key, or nil if there are none.
func (s *Store) Samples(key ObjectKey) ([]byte, error) {
	value, err := s.read(appendSamplesKey(nil, key))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

// copySamples copies the samples that can still be read to the rebuilt view.
func (r *Rebuild) copySamples() error {
	var failed error
	_ = r.store.scan([]byte{prefixSamples}, func(key, value []byte) error { // damage ends the scan
		if _, err := openValue(key, value); err == nil {
			failed = r.next.disk.guard("copy", func() error { return pebbleOf(r.next).Set(key, value, pebble.NoSync) })
		}
		return failed
	})
	return failed
}
