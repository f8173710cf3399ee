package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
)

// versioning is what the replies have shown of a bucket's versions.
type versioning struct {
	// Some stores give objects version ids although they keep no versions, so only a delete marker is proof.
	hasIDs, hasMarkers atomic.Bool

	// isOn says that the bucket is a versioned one of SeaweedFS, whose plain listings are wrong (seen in 4.18). They count deleted objects
	// towards a page, and then claim to be complete. They also keep a deleted object that is older than the versioning. Its listings of
	// versions have all that is needed. Other stores keep the plain listing, which is cheaper and needs no further permission.
	isSeaweedFS, wasAsked, isOn atomic.Bool
}

// observe learns from the header of any reply. So a broker notices at its next put that versioning was turned on.
func (v *versioning) observe(reply http.Header) {
	if id := reply.Get("X-Amz-Version-Id"); id != "" && id != "null" {
		v.hasIDs.Store(true)
	}
	if reply.Get("X-Amz-Delete-Marker") == "true" {
		v.hasMarkers.Store(true)
	}
	if strings.HasPrefix(reply.Get("Server"), "SeaweedFS") {
		v.isSeaweedFS.Store(true)
		if v.hasIDs.Load() {
			v.isOn.Store(true)
		}
	}
}

func (v *versioning) isProved() bool { return v.hasMarkers.Load() || v.isOn.Load() }

func (s *s3) Versioned() bool { return s.versioning.isProved() || s.versioning.hasIDs.Load() }

func (s *s3) Purge(ctx context.Context, prefix string) error {
	if !s.versioning.isProved() {
		return nil
	}
	err := s.purge(ctx, prefix)
	if err != nil && !mayPass(err) && ctx.Err() == nil {
		err = fmt.Errorf("%w: %s", ErrVersions, err.Error()) // the cause must not pass for one of a current object
	}
	return failure(s, "delete the versions of", prefix, err)
}

func (s *s3) purge(ctx context.Context, prefix string) error {
	deleted, err := s.deletedVersions(ctx, prefix)
	if len(deleted) == 0 || err != nil {
		return err
	}
	for _, version := range slices.Backward(deleted) { // an object would come back if its marker went first
		err := s.client.RemoveObject(ctx, s.bucket, version.Key, minio.RemoveObjectOptions{VersionID: cmp.Or(version.VersionID, "null")})
		if err != nil {
			return s.explain(err)
		}
	}
	left, err := s.deletedVersions(ctx, prefix)
	if slices.ContainsFunc(left, func(version minio.ObjectInfo) bool { return !version.IsDeleteMarker }) {
		return errors.New("the store still lists one")
	}
	return err
}

// deletedVersions lists the versions of the deleted objects with a prefix. Those of one object begin with the newest, which is a marker.
func (s *s3) deletedVersions(ctx context.Context, prefix string) (all []minio.ObjectInfo, _ error) {
	last, isDeleted := "", false
	for info := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, WithVersions: true}) {
		if info.Err != nil {
			return nil, s.explain(info.Err)
		}
		if info.Key != last {
			last, isDeleted = info.Key, info.IsDeleteMarker
		}
		if isDeleted {
			all = append(all, info)
		}
	}
	return all, ctx.Err()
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
