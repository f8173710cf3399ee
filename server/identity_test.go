package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/rig"
)

func TestATokenDoesNotOwnWhatAnotherUserOfItsNameOwns(t *testing.T) {
	t.Parallel()
	p := newIdentityProvider(t, "internal", "oauth2")
	s := rig.Start(t, rig.Options{Config: p.config})
	own, _ := s.Connect()
	token := bearer(p.token(t, "guest", time.Hour, "mq.tag:management", "mq.read:*/*"))
	for _, path := range []string{"/api/connections", "/api/channels", "/api/connections/username/guest"} {
		if _, body := requestAPI(s, "GET", path, token); body != "[]" {
			t.Errorf("%s: %s", path, body)
		}
	}
	requestAPI(s, "DELETE", "/api/connections/username/guest", token)
	if _, err := own.Channel(); err != nil {
		t.Errorf("the other user's connection: %v", err)
	}
	if _, refused := dialServer(s, "", p.token(t, "guest", time.Hour, "mq.read:*/*"), "/"); refused != "" {
		t.Fatal(refused)
	}
	if _, body := requestAPI(s, "GET", "/api/connections?columns=user", token); body != `[{"user":"guest"}]` {
		t.Errorf("its own connections: %s", body)
	}

	administrator := bearer(p.token(t, "guest", time.Hour, "mq.tag:administrator"))
	if status, body := requestAPI(s, "PUT", "/api/vhosts/new", administrator); status != http.StatusCreated {
		t.Fatalf("new virtual host: %d %s", status, body)
	}
	if _, body := requestAPI(s, "GET", "/api/permissions", administrator); strings.Contains(body, `"new"`) {
		t.Errorf("the broker's own guest may use the token's virtual host: %s", body)
	}
}
