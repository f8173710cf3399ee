package admin

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// loginPath takes a name and a password as a form, like that of RabbitMQ's web pages.
const loginPath = "/api/login"

// maxForm is the largest such form; a token is the longest thing in it.
const maxForm = 64 << 10

// credentials reads the client's login: a name and a password, or a token (API-02).
func credentials(r *http.Request) (with access.Credentials, ok bool) {
	client := clientOf(r)
	with.Protocol, with.Peer = "http", client.PeerHost()
	if with.Name, with.Password, ok = r.BasicAuth(); ok {
		return with, true
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		with.Password, with.Bearer = strings.TrimSpace(token), true
		return with, true
	}
	if r.Method == post && r.URL.Path == loginPath {
		r.Body = http.MaxBytesReader(nil, r.Body, maxForm)
		with.Name, with.Password = r.PostFormValue("username"), r.PostFormValue("password")
		return with, with.Name != "" || with.Password != ""
	}
	return with, false
}

// vhostInPath returns the existing virtual host that a request's path names, or "". RabbitMQ passes it to the auth backends.
func (a *API) vhostInPath(r *http.Request, s *access.State) string {
	_, segments, _ := splitStage(r.URL.EscapedPath())
	for i := range a.routes {
		names, ok := a.routes[i].match(segments)
		if !ok {
			continue
		}
		if p, exists := s.Locate(cmp.Or(names["vhost"], names["name"])); exists {
			return p.Host.Name
		}
		break
	}
	return ""
}

// loggedIn answers who has logged in. RabbitMQ also sets a cookie with the password in it, which only its own pages read.
func loggedIn(*request) (any, error) { return "ok", nil }

func loginCount(c broker.LoginCount) object {
	return object{
		"protocol": c.Protocol, "auth_attempts": c.Attempted(), "auth_attempts_failed": c.Failed, "auth_attempts_succeeded": c.Succeeded,
	}
}

func listLogins(r *request) (any, error) {
	all := []object{}
	for _, c := range r.api.Broker.LoginCounts() {
		all = append(all, loginCount(c))
	}
	return all, nil
}

func listLoginSources(r *request) (any, error) {
	all := []object{}
	for from, c := range r.api.Broker.LoginSources() {
		o := loginCount(c)
		o["remote_address"], o["username"] = from.Peer, from.User
		all = append(all, o)
	}
	return listingOf(all, "remote_address"), nil
}

func resetLogins(r *request) (any, error) {
	r.api.Broker.ResetLoginCounts()
	return done{}, nil
}

// serveIfPublic answers a request without a valid login if its endpoint needs none, and reports whether it did. As in RabbitMQ, these
// are the version, the login method, and the health checks for Kubernetes probes.
func (a *API) serveIfPublic(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != get && r.Method != http.MethodHead {
		return false
	}
	segments, _ := split(r.URL.EscapedPath()) // a malformed path has none
	for i := range a.routes {
		e := &a.routes[i]
		if _, ok := e.match(segments); ok && e.method == get {
			if e.need != public {
				return false
			}
			a.serve(w, &request{Request: r, api: a, client: clientOf(r)})
			return true
		}
	}
	return false
}
