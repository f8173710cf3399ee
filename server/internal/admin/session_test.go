package admin_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// logIn sends the console's form.
func (f *fixture) logIn(name, password string) *httptest.ResponseRecorder {
	f.Helper()
	f.user, f.headers = "", map[string]string{"Content-Type": "application/x-www-form-urlencoded"}
	return f.ask("POST", "/api/session", url.Values{"username": {name}, "password": {password}}.Encode())
}

func TestASessionLastsAsLongAsThePassword(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"administrator"}, "/")
	if w := f.logIn("ann", "wrong"); w.Code != http.StatusUnauthorized || w.Header().Get("Set-Cookie") != "" {
		t.Errorf("a wrong password: status %d, cookie %q", w.Code, w.Header().Get("Set-Cookie"))
	}
	w := f.logIn("ann", "ann")
	cookie := w.Header().Get("Set-Cookie")
	if w.Code != http.StatusNoContent || !strings.Contains(cookie, "HttpOnly") || !strings.Contains(cookie, "SameSite=Strict") {
		t.Fatalf("status %d, cookie %q", w.Code, cookie)
	}
	value, _, _ := strings.Cut(cookie, ";")
	f.headers = map[string]string{"Cookie": value}
	if who := get[map[string]any](f, "/api/whoami"); who["name"] != "ann" {
		t.Errorf("the session is of %v", who)
	}
	f.headers["Cookie"] = value[:len(value)-4] + "AAAA"
	f.want(http.StatusUnauthorized, "GET", "/api/whoami", "")
	f.headers["Cookie"] = value
	f.want(http.StatusNoContent, "PUT", "/api/users/ann", `{"password":"another","tags":"administrator"}`)
	f.want(http.StatusUnauthorized, "GET", "/api/whoami", "")
}

func TestOnlyThePageIsNotAskedForAPassword(t *testing.T) {
	f := newFixture(t)
	f.user = ""
	if w := f.ask("GET", "/api/whoami", ""); w.Header().Get("WWW-Authenticate") == "" {
		t.Error("a browser that opens the API is not asked")
	}
	f.headers = map[string]string{"X-Requested-With": "console"}
	if w := f.ask("GET", "/api/whoami", ""); w.Header().Get("WWW-Authenticate") != "" {
		t.Error("the browser asks in place of the page's form")
	}
}

func TestASessionDoesNotPassToANewUserOfItsName(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"administrator"}, "/")
	cookie, _, _ := strings.Cut(f.logIn("ann", "ann").Header().Get("Set-Cookie"), ";")
	f.headers = map[string]string{"Cookie": cookie}
	f.want(http.StatusOK, "GET", "/api/whoami", "")
	if err := f.broker.ChangeAccess(access.DeleteUser{Name: "ann"}); err != nil {
		t.Fatal(err)
	}
	f.addUser("ann", []string{"administrator"}, "/")
	f.want(http.StatusUnauthorized, "GET", "/api/whoami", "")
}
