package offsite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/bucket"
)

// Catalog is the continuous backup in a bucket. It caches nothing, and is safe for concurrent use.
type Catalog struct {
	bucket bucket.Bucket
	keys   Keys
}

// New returns the catalog of a bucket. It does no I/O.
func New(b bucket.Bucket, keys Keys) *Catalog { return &Catalog{b, keys} }

// put uploads the encoder's content, followed by a last piece. It returns the object's size.
func (c *Catalog) put(ctx context.Context, name string, e *encoder, last []byte) (int64, error) {
	return c.send(ctx, name, e, e.encode(c.keys.sealing(), name, last))
}

// send uploads an object that is in the encoder's buffer.
func (c *Catalog) send(ctx context.Context, name string, e *encoder, object []byte) (int64, error) {
	err := c.bucket.Put(ctx, name, object)
	if err != nil || cap(e.buf) > 2*chunkStoredBytes { // after an error, an HTTP client may still be reading the buffer
		e.buf = nil
	}
	return int64(len(object)), err
}

// ensure is put for an object that another node, or a request whose reply was lost, may have written already.
func (c *Catalog) ensure(ctx context.Context, name string, content []byte) error {
	return c.prepare(name, content)(ctx)
}

// prepare encodes an object, and returns the rest of ensure, which may be called once.
func (c *Catalog) prepare(name string, content []byte) func(context.Context) error {
	e := encoders.Get().(*encoder)
	object := e.encode(c.keys.sealing(), name, content)
	return func(ctx context.Context) error {
		defer encoders.Put(e)
		if _, err := c.send(ctx, name, e, object); !errors.Is(err, bucket.ErrExists) {
			return err
		}
		return nil
	}
}

func (c *Catalog) ensureJSON(ctx context.Context, name string, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return c.ensure(ctx, name, content)
}

func (c *Catalog) get(ctx context.Context, name string) ([]byte, error) {
	object, err := c.bucket.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	content, err := decode(c.keys, name, object)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return content, nil
}

func (c *Catalog) getJSON(ctx context.Context, name string, value any) error {
	content, err := c.get(ctx, name)
	if err == nil && json.Unmarshal(content, value) != nil {
		return damaged(name, "invalid JSON")
	}
	return err
}

func damaged(name, why string) error { return fmt.Errorf("%s: %w: %s", name, ErrDamaged, why) }

// Unreadable reports whether an error concerns one object rather than the bucket, so that a retry does not help.
func Unreadable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, ErrKey) || errors.Is(err, bucket.ErrNotFound)
}
