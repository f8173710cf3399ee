package bucket

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

func TestAPurgeSucceedsOnlyIfTheVersionsAreGone(t *testing.T) {
	deleted := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }
	marked := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Amz-Delete-Marker", "true")
		deleted(w, r)
	}
	versions := func(entries string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "<ListVersionsResult>"+entries+"</ListVersionsResult>")
		}
	}
	kept := versions("<DeleteMarker><Key>p/a</Key><VersionId>2</VersionId></DeleteMarker><Version><Key>p/a</Key><VersionId>1</VersionId></Version>")
	marker := versions("<DeleteMarker><Key>p/a</Key><VersionId>2</VersionId></DeleteMarker>")
	denied := refuse(http.StatusForbidden, "AccessDenied")
	for name, test := range map[string]struct {
		replies []http.HandlerFunc
		want    error
	}{
		"no versioning":         {[]http.HandlerFunc{deleted, denied}, nil},
		"they go":               {[]http.HandlerFunc{marked, kept, deleted, marker, deleted}, nil},
		"the listing is denied": {[]http.HandlerFunc{marked, denied}, ErrVersions},
		"the object is locked":  {[]http.HandlerFunc{marked, kept, denied}, ErrVersions},
		"they stay":             {[]http.HandlerFunc{marked, kept, deleted, kept, deleted}, ErrVersions},
	} {
		b := mocked(t, test.replies...)
		must(t, b.Delete(t.Context(), "a"))
		if err := b.Purge(t.Context(), "a"); !errors.Is(err, test.want) {
			t.Errorf("%s: got error %v, want %v", name, err, test.want)
		}
	}
}

type storedVersion struct {
	name, id           string
	isMarker, isLatest bool
}

// versionedStore lists its versions in the order in which it has them, in pages.
type versionedStore struct {
	mu       sync.Mutex
	versions []storedVersion
	page     int
	keeps    string   // the id of a version whose deletion has no effect
	revived  []string // the names whose marker was removed while it hid a version
}

func (s *versionedStore) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Server", "SeaweedFS") // so List reads the versions too
	w.Header().Set("X-Amz-Version-Id", "1")
	if r.Method == http.MethodDelete {
		s.remove(strings.TrimPrefix(r.URL.Path, "/backups/p/"), r.FormValue("versionId"))
		w.WriteHeader(http.StatusNoContent)
		return
	}
	from, _ := strconv.Atoi(r.FormValue("version-id-marker"))
	to := min(from+s.page, len(s.versions))
	fmt.Fprintf(w, "<ListVersionsResult><IsTruncated>%v</IsTruncated><NextVersionIdMarker>%d</NextVersionIdMarker>", to < len(s.versions), to)
	for _, v := range s.versions[from:to] {
		tag := map[bool]string{false: "Version", true: "DeleteMarker"}[v.isMarker]
		fmt.Fprintf(w, "<%s><Key>p/%s</Key><VersionId>%s</VersionId><IsLatest>%v</IsLatest></%[1]s>", tag, v.name, v.id, v.isLatest)
	}
	io.WriteString(w, "</ListVersionsResult>")
}

func (s *versionedStore) remove(name, id string) {
	at := slices.IndexFunc(s.versions, func(v storedVersion) bool { return v.name == name && v.id == id })
	if at < 0 || id == s.keeps {
		return
	}
	if s.versions[at].isMarker && slices.ContainsFunc(s.versions, func(v storedVersion) bool { return v.name == name && !v.isMarker }) {
		s.revived = append(s.revived, name)
	}
	s.versions = slices.Delete(s.versions, at, at+1)
}

func TestTheOrderOfAListingOfVersionsDoesNotMatter(t *testing.T) {
	merged := []storedVersion{
		{"a-current", "1", false, true},
		{"b-deleted", "4", true, true},
		{"b-deleted", "3", false, false},
		{"b-deleted", "2", false, false},
		{"c-back", "7", false, true},
		{"c-back", "6", true, false},
		{"c-back", "5", false, false},
		{"d-older-deleted", "8", true, true},
		{"d-older-deleted", "null", false, true}, // as SeaweedFS lists it
		{"e-older", "null", false, true},
		{"f-older-replaced", "9", false, true},
		{"f-older-replaced", "null", false, true},
		{"g-suspended-deleted", "null", true, true},
		{"g-suspended-deleted", "10", false, false},
	}
	isDeleted := func(v storedVersion) bool { return strings.HasSuffix(v.name, "deleted") }
	markers := slices.DeleteFunc(slices.Clone(merged), func(v storedVersion) bool { return !v.isMarker })
	contents := slices.DeleteFunc(slices.Clone(merged), func(v storedVersion) bool { return v.isMarker })
	oldestFirst, shuffled := slices.Clone(merged), slices.Clone(merged)
	slices.Reverse(oldestFirst)
	slices.SortStableFunc(oldestFirst, func(a, b storedVersion) int { return strings.Compare(a.name, b.name) })
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	for name, order := range map[string][]storedVersion{
		"merged": merged, "markers first": slices.Concat(markers, contents), "markers last": slices.Concat(contents, markers),
		"oldest first": oldestFirst, "shuffled": shuffled,
	} {
		for _, page := range []int{1, 3, 1000} {
			t.Run(fmt.Sprint(name, ", pages of ", page), func(t *testing.T) {
				store := &versionedStore{versions: slices.Clone(order), page: page, keeps: "2"}
				b := mocked(t, store.serve)
				must(t, b.Delete(t.Context(), "none")) // the reply shows the versioning
				if name != "shuffled" {                // List refuses names that are out of order
					wantNames(t, b, "", "", "a-current", "c-back", "e-older", "f-older-replaced")
				}
				if err := b.Purge(t.Context(), ""); !errors.Is(err, ErrVersions) {
					t.Errorf("a version stays, but the error is %v", err)
				}
				store.keeps = ""
				must(t, b.Purge(t.Context(), ""))
				if want := slices.DeleteFunc(slices.Clone(order), isDeleted); !slices.Equal(store.versions, want) || store.revived != nil {
					t.Errorf("got the versions %v, want %v; came back: %q", store.versions, want, store.revived)
				}
			})
		}
	}
}
