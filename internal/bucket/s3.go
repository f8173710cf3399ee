package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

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
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: keys, Secure: endpoint.Scheme == "https", Region: config.region(), Transport: newTransport(stallTimeout), MaxRetries: attempts,
	})
	if err != nil {
		return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
	}
	client.SetS3EnableDualstack(false) // as in Amazon's own tools; private networks often reach only the plain endpoints
	return &s3{client, name, asFolder(prefix)}, nil
}

func (s *s3) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3) Put(ctx context.Context, name string, data []byte) (err error) {
	defer func() { err = failure(s, "write", name, s.explain(err)) }()
	if err := checkCall(ctx, name); err != nil {
		return err
	}
	if len(data) > maxObjectBytes {
		return errTooLarge
	}
	// The store refuses an upload that arrives damaged. MD5 or SHA-256 would take much more CPU time for that.
	const sum = minio.ChecksumCRC32C
	options := minio.PutObjectOptions{DisableContentSha256: true, UserMetadata: map[string]string{sum.Key(): sum.ChecksumBytes(data).Encoded()}}
	options.SetMatchETagExcept("*")
	for attempt := 1; ; attempt++ {
		_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)), "", "", options)
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusPreconditionFailed, status == http.StatusNotModified:
			return ErrExists
		case status == http.StatusNotImplemented:
			return errUnconditional
		case status != http.StatusConflict || attempt == attempts:
			return err
		}
		// A conflict means that another request for this name was under way. That one may have failed, so the name may still be free.
		select {
		case <-time.After(time.Duration(attempt) * 100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *s3) Get(ctx context.Context, name string) (data []byte, err error) {
	defer func() { err = failure(s, "read", name, s.explain(err)) }()
	if err := checkCall(ctx, name); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ { // the library does not repeat a download that breaks off
		body, info, _, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return nil, err
		}
		data, err := readBody(body, info.Size)
		body.Close()
		if err == nil || errors.Is(err, errTooLarge) || attempt == attempts {
			return data, err
		}
	}
}

// readBody takes a negative size if the reply does not state one.
func readBody(body io.Reader, size int64) ([]byte, error) {
	if size > maxObjectBytes {
		return nil, errTooLarge
	}
	data := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
	if n, err := data.ReadFrom(io.LimitReader(body, maxObjectBytes+1)); err != nil {
		return nil, fmt.Errorf("the download broke off: %w", err)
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
		for info := range s.client.ListObjectsIter(ctx, s.bucket, options) {
			if info.Err != nil {
				yield(Object{}, failure(s, "list", prefix, s.explain(info.Err)))
				return
			}
			name := strings.TrimPrefix(info.Key, s.prefix)
			if name <= after || strings.HasPrefix(name, scratchPrefix) || strings.HasSuffix(name, "/") { // consoles create objects for folders
				continue
			}
			if !yield(Object{name, info.Size}, nil) {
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
	for info := range s.client.ListObjectsIter(ctx, s.bucket, options) {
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
