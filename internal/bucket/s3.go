package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// attempts is how often a request is sent. The library repeats it after network errors, throttling and the store's own failures.
	attempts = 4
	// maxPrefixBytes leaves half of the 1,024 bytes of an S3 key for the object's name.
	maxPrefixBytes = 512
)

// An s3 is a Bucket below a prefix in an object store.
type s3 struct {
	client *minio.Core
	bucket string
	prefix string // empty, or ends in a slash
	config Config
	keys   keySource

	dialect    atomic.Int32 // as found by Check
	versioning *versioning
}

// openS3 takes the part of a location that follows s3://.
func openS3(location string, config Config) (Bucket, error) {
	name, prefix, _ := strings.Cut(location, "/")
	prefix = strings.Trim(prefix, "/")
	switch {
	case strings.ContainsAny(location, "@?") || strings.Contains(name, ":"):
		return nil, errors.New("the location must be s3://BUCKET/PREFIX, without keys, a host or options: " +
			"set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL instead")
	case s3utils.CheckValidBucketName(name) != nil:
		return nil, errors.New("the bucket in s3://BUCKET/PREFIX must have 3 to 63 letters, digits, dots or hyphens")
	case strings.HasSuffix(name, "--x-s3"):
		return nil, errors.New("a directory bucket does not list its objects in order: use a general purpose bucket")
	case len(prefix) > maxPrefixBytes || prefix == "." || prefix != "" && !fs.ValidPath(prefix):
		return nil, fmt.Errorf(`the prefix in s3://BUCKET/PREFIX must have at most %d bytes, and no part that is empty, "." or ".."`, maxPrefixBytes)
	}
	endpoint, err := config.endpoint()
	if err != nil {
		return nil, err
	}
	keys, err := config.credentials()
	if err != nil {
		return nil, err
	}
	if err := config.checkEncryption(); err != nil {
		return nil, err
	}
	authorities, err := readAuthorities()
	if err != nil {
		return nil, err
	}
	versioning := new(versioning)
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: keys.Credentials, Secure: endpoint.Scheme == "https", Region: config.region(), MaxRetries: attempts,
		Transport: transport{newConnections(stallTimeout, authorities), keys, versioning},
	})
	if err != nil {
		return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
	}
	client.SetS3EnableDualstack(false) // as in Amazon's own tools; private networks often reach only the plain endpoints
	return &s3{client: client, bucket: name, prefix: asFolder(prefix), config: config, keys: keys, versioning: versioning}, nil
}

func (s *s3) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	err := checkCall(ctx, name)
	if len(data) > maxObjectBytes {
		err = errTooLarge
	}
	if err == nil {
		err = s.put(ctx, dialect(s.dialect.Load()), name, data)
	}
	return failure(s, "write", name, err)
}

func (s *s3) Get(ctx context.Context, name string) (data []byte, err error) {
	defer func() { err = failure(s, "read", name, err) }()
	if err := checkCall(ctx, name); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ { // the library repeats neither a download that breaks off nor a 404
		body, info, _, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
		if err = s.explain(err); err == nil {
			data, err = readBody(body, info.Size)
			body.Close()
		} else if !errors.Is(err, ErrNotFound) {
			return nil, err
		} else if listed, err := s.lists(ctx, name); !listed { // a proxy that has lost its route answers 404 too
			return nil, cmp.Or(err, ErrNotFound)
		}
		if err == nil || errors.Is(err, errTooLarge) || attempt == attempts {
			return data, err
		}
	}
}

// lists reports whether the store's listing has an object.
func (s *s3) lists(ctx context.Context, name string) (bool, error) {
	for info := range s.objects(ctx, minio.ListObjectsOptions{Prefix: s.prefix + name, Recursive: true, MaxKeys: 1}) {
		return info.Key == s.prefix+name, s.explain(info.Err) // no longer name sorts before this one
	}
	return false, ctx.Err()
}

// readBody takes a negative size if the reply does not state one.
func readBody(body io.Reader, size int64) ([]byte, error) {
	if size > maxObjectBytes {
		return nil, errTooLarge
	}
	data := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
	if n, err := data.ReadFrom(io.LimitReader(body, maxObjectBytes+1)); err != nil {
		return nil, outage{fmt.Errorf("the download broke off: %w", err)}
	} else if n > maxObjectBytes {
		return nil, errTooLarge
	}
	return data.Bytes(), nil
}

func (s *s3) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}
		if after != "" {
			options.StartAfter = s.prefix + after
		}
		last := after
		for info := range s.objects(ctx, options) {
			if info.Err != nil {
				yield(Object{}, failure(s, "list", prefix, s.explain(info.Err)))
				return
			}
			name := strings.TrimPrefix(info.Key, s.prefix)
			if name <= after || name == last || strings.HasPrefix(name, scratchPrefix) || strings.HasSuffix(name, "/") { // consoles create objects for folders
				continue
			}
			if name < last { // callers take the last name for the newest, and delete by that
				yield(Object{}, failure(s, "list", prefix, errUnordered))
				return
			}
			if last = name; !yield(Object{name, info.Size, info.StorageClass == "GLACIER" || info.StorageClass == "DEEP_ARCHIVE"}, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil { // the library ends a cancelled listing as if it were complete
			yield(Object{}, failure(s, "list", prefix, err))
		}
	}
}

func (s *s3) Folders(ctx context.Context, prefix string) ([]string, error) {
	var folders []string
	options := minio.ListObjectsOptions{Prefix: s.prefix + asFolder(prefix)}
	for info := range s.objects(ctx, options) {
		if info.Err != nil {
			return nil, failure(s, "list", prefix, s.explain(info.Err))
		}
		if name, ok := strings.CutSuffix(strings.TrimPrefix(info.Key, options.Prefix), "/"); ok && name != "" {
			folders = append(folders, name)
		}
	}
	slices.Sort(folders)
	return slices.Compact(folders), failure(s, "list", prefix, ctx.Err())
}

func (s *s3) Delete(ctx context.Context, name string) error {
	err := checkCall(ctx, name)
	if err == nil {
		err = s.explain(s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	}
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return failure(s, "delete", name, err)
}
