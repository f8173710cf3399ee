package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"strings"
)

var (
	// ErrExists means that a name is taken. If a reply was lost, the same call to Put may have taken it.
	ErrExists = errors.New("the object already exists")
	// ErrNotFound means that no object has this name. A missing S3 bucket is a different error.
	ErrNotFound = errors.New("the object does not exist")
	// ErrArchived means that an object is in a storage class from which it cannot be read at once.
	ErrArchived = errors.New("the object is archived: restore it from its storage class first, and remove the lifecycle rule that archives it")
	// ErrVersions means that a store refuses to give up the old versions of an object.
	ErrVersions = errors.New("the bucket keeps old versions, and the broker must be allowed to list and delete those")

	errUnconditional = errors.New("the store does not support conditional puts, so two brokers could overwrite each other's backup unnoticed; " +
		"--backup-unconditional accepts that risk")
	errTooLarge = errors.New("the object is larger than 2 GiB")
	errBadName  = errors.New("not a valid object name")
)

const (
	// maxObjectBytes limits what Get allocates. S3 accepts 5 GB in one request, so no object needs a multipart upload.
	maxObjectBytes = 2<<30 - 1
	// scratchPrefix begins the names of this package's own short-lived objects and files, which no listing shows.
	scratchPrefix = ".millrace-scratch-"
)

// A Bucket holds objects, whose names are relative paths with slashes. It is safe for concurrent use.
type Bucket interface {
	// Put creates an object, and returns once it is durable. If the name is taken, it changes nothing and returns ErrExists.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns an object's contents, or ErrNotFound.
	Get(ctx context.Context, name string) ([]byte, error)
	// List yields, in byte order, the objects at any depth whose whole names begin with prefix and sort after after.
	// An incomplete listing ends with an error.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// Folders returns the sorted names of the folders directly inside the folder prefix, without the prefix or a slash.
	// Some stores also return folders whose objects have all been deleted.
	Folders(ctx context.Context, prefix string) ([]string, error)
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// Purge removes the versions that the store keeps of the deleted objects whose names begin with prefix. It sends no request unless
	// the store has answered a deletion with a delete marker; Check makes one.
	Purge(ctx context.Context, prefix string) error
	// Versioned reports whether the replies so far suggest that the store keeps what is deleted.
	Versioned() bool
	// String returns the location, which contains no secret.
	String() string
}

// An Object is an entry of a listing.
type Object struct {
	Name     string // as given to Put
	Size     int64
	Archived bool // see ErrArchived
}

// Readable returns an error if the listing shows that a get would fail.
func (o Object) Readable() error {
	if o.Archived {
		return fmt.Errorf("%s: %w", o.Name, ErrArchived)
	}
	return nil
}

// IsFolder reports whether a bucket is in a file system.
func IsFolder(b Bucket) bool { return filepath.IsAbs(b.String()) }

// Open returns the bucket at s3://BUCKET/PREFIX, or at the path of a folder. It sends no request and creates nothing.
// Its errors do not quote the location, in case a user has put keys there.
func Open(location string, config Config) (Bucket, error) {
	scheme, rest, isURL := strings.Cut(location, "://")
	switch {
	case isURL && strings.EqualFold(scheme, "s3"):
		return openS3(rest, config)
	case isURL && scheme == "file" && filepath.IsAbs(rest):
		location = rest
	case isURL || location == "" || strings.HasPrefix(strings.ToLower(location), "s3:"):
		return nil, errors.New("the location must be s3://BUCKET/PREFIX or a folder; for a store other than Amazon S3, also set AWS_ENDPOINT_URL")
	}
	if config.Encryption != "" || config.KMSKey != "" {
		return nil, errors.New("server-side encryption needs an s3:// location, not a folder")
	}
	root, err := filepath.Abs(location)
	if err != nil {
		return nil, fmt.Errorf("find the folder: %w", err)
	}
	return folder{root}, nil
}

// Check proves that b lists and accepts objects, and refuses to overwrite them. Call it before the first Put: stores differ in the
// headers that they need for that, and some silently ignore the others.
func Check(ctx context.Context, b Bucket) error {
	// The listing comes first, because some stores answer a put by creating the missing bucket.
	for _, err := range b.List(ctx, scratchPrefix, "") {
		if err != nil {
			return err
		}
	}
	if s, ok := b.(*s3); ok {
		return failure(s, "write", "", s.findDialect(ctx))
	}
	return putTwice(ctx, b, b.Put)
}

// putTwice returns errUnconditional if put overwrites an object of b.
func putTwice(ctx context.Context, b Bucket, put func(ctx context.Context, name string, data []byte) error) error {
	name := scratchPrefix + rand.Text()
	if err := put(ctx, name, []byte("first")); err != nil && !errors.Is(err, ErrExists) {
		return err
	}
	defer b.Delete(ctx, name) // keys that may not delete can still make backups
	switch err := put(ctx, name, []byte("second")); {
	case err == nil:
		return errUnconditional
	case !errors.Is(err, ErrExists):
		return err
	}
	return nil
}

// checkCall refuses a cancelled call, and a name that leads out of the bucket. Names may come from a damaged backup.
func checkCall(ctx context.Context, name string) error {
	if name == "." || !fs.ValidPath(name) {
		return errBadName
	}
	return ctx.Err()
}

// failure adds the operation and its location to err, unless that is nil.
func failure(b Bucket, operation, name string, err error) error {
	switch {
	case err == nil:
		return nil
	case name == "" || strings.HasPrefix(name, scratchPrefix):
		return fmt.Errorf("%s %s: %w", operation, b, err)
	}
	return fmt.Errorf("%s %s/%s: %w", operation, b, name, err)
}

// asFolder returns the prefix of the names inside a folder.
func asFolder(name string) string {
	if name == "" {
		return ""
	}
	return strings.TrimSuffix(name, "/") + "/"
}
