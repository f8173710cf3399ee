package ownership

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// newMarker names the object that Init leaves.
const newMarker = "new-target"

// Target is a location that has, or may get, a continuous backup. It is safe for concurrent use.
type Target struct {
	bucket  bucket.Bucket
	keys    offsite.Keys
	catalog *offsite.Catalog
	checked atomic.Bool // the bucket has passed bucket.Check
}

// New returns the target in a bucket. It does no I/O.
func New(b bucket.Bucket, keys offsite.Keys) *Target {
	return &Target{bucket: b, keys: keys, catalog: offsite.New(b, keys)}
}

// Catalog returns the target's objects, for reading. A broker writes through its [Lease].
func (t *Target) Catalog() *offsite.Catalog { return t.catalog }

// String returns the location.
func (t *Target) String() string { return t.bucket.String() }

// Versioned reports whether the location seems to keep what is deleted.
func (t *Target) Versioned() bool { return t.bucket.Versioned() }

// Init lets the next broker that finds the location take it as its new target.
func (t *Target) Init(ctx context.Context) error {
	if err := t.checkBucket(ctx); err != nil {
		return err
	}
	return t.ensure(ctx, newMarker)
}

// IsNew reports whether the location was initialized, and no broker has taken it yet.
func (t *Target) IsNew(ctx context.Context) (bool, error) {
	for object, err := range t.bucket.List(ctx, newMarker, "") {
		return object.Name == newMarker, err
	}
	return false, nil
}

// checkBucket must precede the first put.
func (t *Target) checkBucket(ctx context.Context) error {
	if t.checked.Load() {
		return nil
	}
	err := bucket.Check(ctx, t.bucket)
	t.checked.Store(err == nil)
	return err
}

// folders returns the names of the folders that may be lines.
func (t *Target) folders(ctx context.Context) ([]string, error) {
	names, err := t.bucket.Folders(ctx, "")
	return slices.DeleteFunc(names, func(name string) bool { return name+"/" == cold.Root }), err
}
