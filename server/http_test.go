package server_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/rig"
)

func TestTheConsoleStandsBesideTheAPI(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	for path, want := range map[string]string{"/": "text/html; charset=utf-8", "/api/overview": "application/json", "/api": "text/html; charset=utf-8"} {
		response := s.API().Do(t, "GET", path, nil)
		if got := response.Header.Get("Content-Type"); response.StatusCode != http.StatusOK || got != want {
			t.Errorf("GET %s: status %d, type %q, want %q", path, response.StatusCode, got, want)
		}
		if isPage := strings.Contains(response.Text, `id="console"`); isPage != (path == "/") {
			t.Errorf("GET %s is the page: %v", path, isPage)
		}
	}
}

// A page that is open asks for events without end.
func TestAnOpenPageDoesNotHoldUpTheEnd(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	response, err := s.API().Open(t.Context(), "GET", "/api/live?get=/api/whoami", nil)
	rig.Must(t, err)
	defer response.Body.Close()
	if _, err := response.Body.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, response.Body)
	}()
	go s.Stop()
	wait(t, ended)
}
