package bucket

import (
	"errors"
	"io"
	"net/http"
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
	denied := refuse(http.StatusForbidden, "AccessDenied")
	for name, test := range map[string]struct {
		replies []http.HandlerFunc
		want    error
	}{
		"no versioning":         {[]http.HandlerFunc{deleted, denied}, nil},
		"they go":               {[]http.HandlerFunc{marked, kept, deleted, deleted, versions("")}, nil},
		"the listing is denied": {[]http.HandlerFunc{marked, denied}, ErrVersions},
		"the object is locked":  {[]http.HandlerFunc{marked, kept, denied}, ErrVersions},
		"they stay":             {[]http.HandlerFunc{marked, kept, deleted, deleted, kept}, ErrVersions},
	} {
		b := mocked(t, test.replies...)
		must(t, b.Delete(t.Context(), "a"))
		if err := b.Purge(t.Context(), "a"); !errors.Is(err, test.want) {
			t.Errorf("%s: got error %v, want %v", name, err, test.want)
		}
	}
}
