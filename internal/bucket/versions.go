package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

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

// purge removes the markers only after a listing has shown that they hide nothing. Otherwise an object would come back.
func (s *s3) purge(ctx context.Context, prefix string) error {
	contents, markers, err := s.deletedVersions(ctx, prefix)
	if len(contents) > 0 {
		if err := s.removeVersions(ctx, contents); err != nil {
			return err
		}
		if contents, markers, err = s.deletedVersions(ctx, prefix); len(contents) > 0 {
			return errors.New("the store still lists one")
		}
	}
	if err != nil {
		return err
	}
	return s.removeVersions(ctx, markers)
}

func (s *s3) removeVersions(ctx context.Context, versions []minio.ObjectInfo) error {
	for _, version := range versions {
		err := s.client.RemoveObject(ctx, s.bucket, version.Key, minio.RemoveObjectOptions{VersionID: cmp.Or(version.VersionID, nullVersion)})
		if err != nil {
			return s.explain(err)
		}
	}
	return nil
}

// deletedVersions lists the versions and the delete markers of the deleted objects with a prefix.
func (s *s3) deletedVersions(ctx context.Context, prefix string) (contents, markers []minio.ObjectInfo, _ error) {
	var all []minio.ObjectInfo
	newest := newestVersions{}
	for info := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, WithVersions: true}) {
		if info.Err != nil {
			return nil, nil, s.explain(info.Err)
		}
		all = append(all, info)
		newest.add(&info)
	}
	if err := ctx.Err(); err != nil { // the library ends a cancelled listing as if it were complete
		return nil, nil, err
	}
	for _, info := range all {
		switch {
		case !newest[info.Key].isMarker:
		case info.IsDeleteMarker:
			markers = append(markers, info)
		default:
			contents = append(contents, info)
		}
	}
	return contents, markers, nil
}

// nullVersion is the id of a version that was written while versioning was off.
const nullVersion = "null"

// newestVersions finds the newest version of each name in a listing. The order of the entries says nothing: the API has one list of
// versions and another of delete markers, and only some stores merge them.
type newestVersions map[string]version

type version struct {
	id       string
	isMarker bool
	rank     int
	written  time.Time
}

// The ranks of a version, by how sure it is to be the newest.
const (
	notLatest   = iota
	maybeLatest // SeaweedFS sets IsLatest for a version from before the versioning, even if there is a newer one
	latest
)

func rankOf(info *minio.ObjectInfo) int {
	switch {
	case !info.IsLatest:
		return notLatest
	case cmp.Or(info.VersionID, nullVersion) == nullVersion:
		return maybeLatest
	}
	return latest
}

// add goes by the time if the ranks are equal, as for a name that is written between two pages of the listing.
func (n newestVersions) add(info *minio.ObjectInfo) {
	v := version{info.VersionID, info.IsDeleteMarker, rankOf(info), info.LastModified}
	if old, known := n[info.Key]; !known || cmp.Or(cmp.Compare(v.rank, old.rank), v.written.Compare(old.written)) > 0 {
		n[info.Key] = v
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

// currentVersions is objects by way of a listing of versions. Most callers want only the first entries, so it reads ahead only from the
// first version that a later entry may replace.
func (s *s3) currentVersions(ctx context.Context, options minio.ListObjectsOptions, yield func(minio.ObjectInfo) bool) {
	options.WithVersions, options.MaxKeys = true, 0
	var held []minio.ObjectInfo
	newest := newestVersions{}
	for info := range s.client.ListObjectsIter(ctx, s.bucket, options) {
		if info.Err != nil {
			yield(info)
			return
		}
		newest.add(&info)
		isFolder := !options.Recursive && strings.HasSuffix(info.Key, "/")
		switch rank := rankOf(&info); {
		case info.IsDeleteMarker || rank == notLatest && !isFolder:
		case len(held) > 0 || rank == maybeLatest:
			held = append(held, info)
		case !yield(info):
			return
		}
	}
	for _, info := range held {
		if ctx.Err() != nil || newest[info.Key].id == info.VersionID && !yield(info) { // a cancelled listing may lack a marker
			return
		}
	}
}
