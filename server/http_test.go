package server_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/rigs/nodetest"
)

func TestTheConsoleStandsBesideTheAPI(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t, server.Config{HTTPListen: "127.0.0.1:0"})
	for path, want := range map[string]string{"/": "text/html; charset=utf-8", "/api/overview": "application/json", "/api": "text/html; charset=utf-8"} {
		r, _ := http.NewRequest("GET", "http://"+s.HTTPAddr().String()+path, nil)
		r.SetBasicAuth("guest", "guest")
		response, err := http.DefaultClient.Do(r)
		nodetest.Must(t, err)
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if got := response.Header.Get("Content-Type"); response.StatusCode != http.StatusOK || got != want {
			t.Errorf("GET %s: status %d, type %q, want %q", path, response.StatusCode, got, want)
		}
		if isPage := strings.Contains(string(body), `id="console"`); isPage != (path == "/") {
			t.Errorf("GET %s is the page: %v", path, isPage)
		}
	}
}

// A page that is open asks for events without end.
func TestAnOpenPageDoesNotHoldUpTheEnd(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t, server.Config{HTTPListen: "127.0.0.1:0"})
	r, _ := http.NewRequest("GET", "http://"+s.HTTPAddr().String()+"/api/live?get=/api/whoami", nil)
	r.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(r)
	nodetest.Must(t, err)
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
