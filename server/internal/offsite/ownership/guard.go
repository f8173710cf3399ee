package ownership

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
)

// guard is a bucket that makes only the changes that a lease allows.
type guard struct {
	bucket.Bucket
	lease *Lease
}

func (g guard) Put(ctx context.Context, name string, data []byte) error {
	if err := g.allow(ctx, name); err != nil {
		return err
	}
	return g.Bucket.Put(ctx, name, data)
}

func (g guard) Delete(ctx context.Context, name string) error {
	if err := g.allow(ctx, name); err != nil {
		return err
	}
	return g.Bucket.Delete(ctx, name)
}

func (g guard) Purge(ctx context.Context, prefix string) error {
	if !g.Versioned() {
		return nil
	}
	if err := g.allow(ctx, prefix); err != nil {
		return err
	}
	return g.Bucket.Purge(ctx, prefix)
}

// allow identifies a folder before each change, because an unmounted one would accept it. A store fails instead, and a further request
// would halve the rate of its uploads. It is identified by each check, and before a message leaves the disks or an object is rewritten.
func (g guard) allow(ctx context.Context, name string) error {
	line, _, _ := strings.Cut(name, "/")
	if origin, ok := cold.ParseFolder(path.Dir(name) + "/"); ok {
		line = origin.Line
	}
	if !slices.Contains(*g.lease.owned.Load(), line) {
		return fmt.Errorf("%s/%s belongs to another broker", g.Bucket, name)
	}
	if bucket.IsFolder(g.Bucket) {
		return g.lease.Verify(ctx)
	}
	return nil
}
