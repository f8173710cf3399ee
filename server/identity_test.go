package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestATokenDoesNotOwnWhatAnotherUserOfItsNameOwns(t *testing.T) {
	t.Parallel()
	p := newIdentityProvider(t, "internal", "oauth2")
	s := start(t, p.config)
	own, _ := s.connect()
	token := bearer(p.token(t, "guest", time.Hour, "mq.tag:management", "mq.read:*/*"))
	for _, path := range []string{"/api/connections", "/api/channels", "/api/connections/username/guest"} {
		if _, body := s.request("GET", path, token); body != "[]" {
			t.Errorf("%s: %s", path, body)
		}
	}
	s.request("DELETE", "/api/connections/username/guest", token)
	if _, err := own.Channel(); err != nil {
		t.Errorf("the other user's connection: %v", err)
	}
	if _, refused := s.dial("", p.token(t, "guest", time.Hour, "mq.read:*/*"), "/"); refused != "" {
		t.Fatal(refused)
	}
	if _, body := s.request("GET", "/api/connections?columns=user", token); body != `[{"user":"guest"}]` {
		t.Errorf("its own connections: %s", body)
	}

	administrator := bearer(p.token(t, "guest", time.Hour, "mq.tag:administrator"))
	if status, body := s.request("PUT", "/api/vhosts/new", administrator); status != http.StatusCreated {
		t.Fatalf("new virtual host: %d %s", status, body)
	}
	if _, body := s.request("GET", "/api/permissions", administrator); strings.Contains(body, `"new"`) {
		t.Errorf("the broker's own guest may use the token's virtual host: %s", body)
	}
}
