package console_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/admin/console"
)

func ask(method, path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	console.Handler(http.NotFoundHandler()).ServeHTTP(w, r)
	return w
}

func TestThePageHasAllThatItNames(t *testing.T) {
	page := ask("GET", "/").Body.String()
	names := regexp.MustCompile(`(?:src|href)="\./([^"]+)"`).FindAllStringSubmatch(page, -1)
	if len(names) < 3 { // a script, a style sheet, an icon
		t.Fatalf("the page names %d files: %s", len(names), page)
	}
	for _, name := range names {
		w := ask("GET", "/"+name[1])
		if w.Code != http.StatusOK || w.Header().Get("Content-Type") == "" {
			t.Errorf("%s: status %d, type %q", name[1], w.Code, w.Header().Get("Content-Type"))
		}
		if cached := strings.Contains(w.Header().Get("Cache-Control"), "immutable"); cached != strings.HasPrefix(name[1], "assets/") {
			t.Errorf("%s: Cache-Control is %q", name[1], w.Header().Get("Cache-Control"))
		}
	}
}

func TestThePageLoadsNothingFromElsewhere(t *testing.T) {
	w := ask("GET", "/")
	policy := w.Header().Get("Content-Security-Policy")
	if !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") || strings.Contains(policy, "http") {
		t.Errorf("Content-Security-Policy is %q", policy)
	}
	if found := regexp.MustCompile(`(?:src|href)="(?:https?:)?//[^"]*`).FindString(w.Body.String()); found != "" {
		t.Errorf("the page names %s", found)
	}
}

func TestFilesTravelOnceAndCompressed(t *testing.T) {
	w := ask("GET", "/", "Accept-Encoding", "gzip, br")
	unpacked, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(unpacked)
	if err != nil || string(text) != ask("GET", "/").Body.String() {
		t.Errorf("the compressed page is another: %v", err)
	}
	if w := ask("GET", "/", "If-None-Match", w.Header().Get("ETag")); w.Code != http.StatusNotModified || w.Body.Len() > 0 {
		t.Errorf("a page that the browser has: status %d, %d bytes", w.Code, w.Body.Len())
	}
}

func TestOnlyFilesOfThePageAreServed(t *testing.T) {
	for path, want := range map[string]int{"/files.go": 404, "/../files.go": 404, "/assets/": 404, "/index.html": 200} {
		if w := ask("GET", path); w.Code != want {
			t.Errorf("GET %s: status %d, want %d", path, w.Code, want)
		}
	}
	if w := ask("POST", "/"); w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST /: status %d", w.Code)
	}
}
