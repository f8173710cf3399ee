package bucket

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// flaky fails with err until a time. Its listings then break after one object.
type flaky struct {
	Bucket
	err   error
	until time.Time
}

func (f *flaky) Get(ctx context.Context, name string) ([]byte, error) {
	if time.Now().Before(f.until) {
		return nil, f.err
	}
	return f.Bucket.Get(ctx, name)
}

func (f *flaky) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for object, err := range f.Bucket.List(ctx, prefix, after) {
			if !yield(object, err) || time.Now().Before(f.until) && !yield(Object{}, f.err) {
				return
			}
		}
	}
}

func TestReadsOutlastMinutesOfTrouble(t *testing.T) {
	files := open(t, t.TempDir(), Config{})
	for _, name := range []string{"a", "b", "c"} {
		must(t, files.Put(t.Context(), name, nil))
	}
	for name, c := range map[string]struct {
		reply       http.HandlerFunc
		first, next bool // whether the first request waits, and whether later ones do
	}{
		"throttled":       {refuse(503, "SlowDown"), true, true},
		"too many":        {refuse(429, "TooManyRequests"), true, true},
		"a proxy's 502":   {refuse(502, ""), true, true},
		"down":            {disconnect, false, true},
		"a proxy's 404":   {http.NotFound, false, true},
		"a revoked right": {refuse(403, "AccessDenied"), false, false},
	} {
		_, failure := mocked(t, c.reply).Get(t.Context(), "a")
		synctest.Test(t, func(t *testing.T) {
			store, warnings := &flaky{Bucket: files, err: failure}, 0
			b := Patient(store, func(string, ...any) { warnings++ })
			outlasts := func(d time.Duration) bool {
				store.until = time.Now().Add(d)
				_, err := b.Get(t.Context(), "a")
				if err != nil && !errors.Is(err, failure) {
					t.Errorf("%s: %v", name, err)
				}
				return err == nil
			}
			if outlasts(10*time.Minute) != c.first || !outlasts(0) || outlasts(10*time.Minute) != c.next || outlasts(time.Hour) {
				t.Errorf("%s: the reads did not wait as expected after %v", name, failure)
			}
			if (warnings > 0) != c.next || warnings > 51 {
				t.Errorf("%s: %d warnings", name, warnings)
			}
			if c.next {
				wantNames(t, b, "", "", "a", "b", "c")
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := b.Get(ctx, "a")
				wantError(t, err, "deadline exceeded")
			}
		})
	}
}
