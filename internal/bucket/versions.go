package bucket

import (
	"context"
	"iter"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
)

// versioning knows whether a bucket is a versioned one of SeaweedFS, whose plain listings are wrong (seen in 4.18). They count deleted
// objects towards a page, and then claim to be complete. They also keep a deleted object that is older than the versioning. Its listings
// of versions have all that is needed. Other stores keep the plain listing, which is cheaper and needs no further permission.
type versioning struct {
	isSeaweedFS, wasAsked, isOn atomic.Bool
}

// observe learns from the header of any reply. So a broker notices at its next put that versioning was turned on.
func (v *versioning) observe(reply http.Header) {
	if !strings.HasPrefix(reply.Get("Server"), "SeaweedFS") {
		return
	}
	v.isSeaweedFS.Store(true)
	if id := reply.Get("X-Amz-Version-Id"); id != "" && id != "null" {
		v.isOn.Store(true)
	}
}

// needsVersions reports whether plain listings cannot be trusted. It needs an earlier reply, and asks the store at most once.
func (s *s3) needsVersions(ctx context.Context) (bool, error) {
	v := s.versioning
	if v.isSeaweedFS.Load() && !v.isOn.Load() && !v.wasAsked.Load() {
		config, err := s.client.GetBucketVersioning(ctx, s.bucket)
		if err != nil {
			return false, err
		}
		if config.Enabled() || config.Suspended() {
			v.isOn.Store(true)
		}
		v.wasAsked.Store(true)
	}
	return v.isOn.Load(), nil
}

// objects yields the entries of a listing, as the library does.
func (s *s3) objects(ctx context.Context, options minio.ListObjectsOptions) iter.Seq[minio.ObjectInfo] {
	return func(yield func(minio.ObjectInfo) bool) {
		if s.versioning.isOn.Load() {
			s.currentVersions(ctx, options, yield)
			return
		}
		next, stop := iter.Pull(s.client.ListObjectsIter(ctx, s.bucket, options))
		defer stop()
		info, ok := next() // the reply names the store
		if info.Err == nil {
			if needed, err := s.needsVersions(ctx); err != nil {
				info, ok = minio.ObjectInfo{Err: err}, true
			} else if needed {
				s.currentVersions(ctx, options, yield)
				return
			}
		}
		for ok && yield(info) && info.Err == nil {
			info, ok = next()
		}
	}
}

// currentVersions is objects by way of a listing of versions.
func (s *s3) currentVersions(ctx context.Context, options minio.ListObjectsOptions, yield func(minio.ObjectInfo) bool) {
	options.WithVersions, options.MaxKeys = true, 0
	var last string
	for info := range s.client.ListObjectsIter(ctx, s.bucket, options) {
		// A name's newest version comes first. IsLatest is of no use: a version from before the versioning always has it.
		isCurrent := info.Key != last && !info.IsDeleteMarker
		if last = info.Key; (isCurrent || info.Err != nil) && !yield(info) {
			return
		}
	}
}
