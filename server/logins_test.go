package server_test

import (
	"crypto/ecdsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// dialServer connects; the error is the server's text if it has said one.
func dialServer(r *rig.Server, user, password, vhost string) (*amqp091.Connection, string) {
	r.T.Helper()
	conn, err := amqp091.DialConfig("amqp://"+r.Addr().String(), amqp091.Config{
		Vhost: vhost, SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: user, Password: password}},
	})
	if err != nil {
		return nil, reason(err)
	}
	r.T.Cleanup(func() { conn.Close() })
	return conn, ""
}

func reason(err error) string {
	if reply, ok := errors.AsType[*amqp091.Error](err); ok {
		return reply.Reason
	}
	if err == nil {
		return ""
	}
	return err.Error()
}

// try does something on a channel of its own, and expects an answer; empty is yes.
func try(t *testing.T, conn *amqp091.Connection, what, want string, do func(*amqp091.Channel) error) {
	t.Helper()
	ch, err := conn.Channel()
	rig.Must(t, err)
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	rig.Must(t, ch.Confirm(false))
	confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, 1))
	if err = do(ch); err == nil && ch.GetNextPublishSeqNo() > 1 {
		// Wait for the confirm or the close. If the client closes at the same moment, it may send channel.close after its close-ok.
		wait(t, confirms)
	}
	if err == nil {
		ch.Close()
	}
	if told := <-closed; err == nil && told != nil { // a publish gets no answer, but its channel is closed
		err = told
	}
	if got := reason(err); got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func publishTo(exchange, key string) func(*amqp091.Channel) error {
	return func(ch *amqp091.Channel) error {
		return ch.Publish(exchange, key, false, false, amqp091.Publishing{Body: []byte("x")})
	}
}

func declare(queue string) func(*amqp091.Channel) error {
	return func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		return err
	}
}

const loginRefused = "username or password not allowed" // the client's own words for 403

// loginService answers like one that was written for RabbitMQ: ann may do anything with names that begin with hers.
type loginService struct {
	*httptest.Server
	asked  atomic.Int32
	broken atomic.Pointer[http.HandlerFunc]
}

func newLoginService(t *testing.T) *loginService {
	s := &loginService{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.asked.Add(1)
		if broken := s.broken.Load(); broken != nil {
			(*broken)(w, r)
			return
		}
		answer := "deny"
		ann := r.FormValue("username") == "ann"
		switch r.URL.Path {
		case "/auth/user":
			if ann && r.FormValue("password") == "secret" {
				answer = "allow management"
			}
		case "/auth/vhost":
			if ann && r.FormValue("vhost") == "/" && r.FormValue("ip") == "127.0.0.1" {
				answer = "allow"
			}
		case "/auth/resource":
			if name := r.FormValue("name"); ann && (strings.HasPrefix(name, "ann") || name == "amq.topic" || name == "amq.default") {
				answer = "allow"
			}
		case "/auth/topic":
			if ann && strings.HasPrefix(r.FormValue("routing_key"), "ann.") {
				answer = "allow"
			}
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *loginService) breaks(how http.HandlerFunc) { s.broken.Store(&how) }

func (s *loginService) config(log *rig.Logged, backends ...string) server.Config {
	return server.Config{Logger: log.Logger(), Logins: server.LoginConfig{
		Backends: backends, HTTP: server.HTTPLogin{UserURL: s.URL + "/auth/user", Method: "post", Timeout: 200 * time.Millisecond},
	}}
}

func TestAnHTTPServiceLogsIn(t *testing.T) {
	t.Parallel()
	var log rig.Logged
	service := newLoginService(t)
	s := rig.Start(t, rig.Options{Config: service.config(&log, "internal", "http")})
	for _, test := range []struct{ user, password, vhost, want string }{
		{"guest", "guest", "/", ""}, // the broker's own
		{"ann", "wrong", "/", loginRefused},
		{"bob", "secret", "/", loginRefused},
		{"ann", "secret", "none", "NOT_ALLOWED - vhost none not found"},
	} {
		if _, got := dialServer(s, test.user, test.password, test.vhost); got != test.want {
			t.Errorf("login of %s to %s: %q, want %q", test.user, test.vhost, got, test.want)
		}
	}
	conn, refused := dialServer(s, "ann", "secret", "/")
	if refused != "" {
		t.Fatal(refused)
	}
	try(t, conn, "declare ann-1", "", declare("ann-1"))
	try(t, conn, "declare bob-1", "ACCESS_REFUSED - configure access to queue 'bob-1' in vhost '/' refused for user 'ann'", declare("bob-1"))
	try(t, conn, "publish to amq.default", "", publishTo("", "ann-1"))
	try(t, conn, "publish to amq.fanout", "ACCESS_REFUSED - write access to exchange 'amq.fanout' in vhost '/' refused for user 'ann'", publishTo("amq.fanout", ""))
	try(t, conn, "publish ann.x", "", publishTo("amq.topic", "ann.x"))
	try(t, conn, "publish bob.x", "ACCESS_REFUSED - write access to topic 'bob.x' in exchange 'amq.topic' in vhost '/' refused for user 'ann'", publishTo("amq.topic", "bob.x"))

	if want := `login of \"ann\": internal: no such user; http: denied by the service`; !strings.Contains(log.String(), want) {
		t.Errorf("the log does not say %s:\n%s", want, log.String())
	}
	if strings.Contains(log.String(), "secret") {
		t.Errorf("the log has the password:\n%s", log.String())
	}
}

// Its answer may take a minute, but nobody waits for so long when the broker is told to stop.
func TestALoginServiceThatHangsDoesNotHoldUpTheEnd(t *testing.T) {
	t.Parallel()
	service := newLoginService(t)
	asked := make(chan struct{}, 2)
	service.breaks(func(_ http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm() // only who has read a request hears that the client has gone
		asked <- struct{}{}
		<-r.Context().Done()
	})
	cfg := service.config(&rig.Logged{}, "http")
	cfg.HTTPListen, cfg.Logins.HTTP.Timeout = "127.0.0.1:0", time.Minute
	s := rig.Start(t, rig.Options{Config: cfg})
	var clients sync.WaitGroup
	clients.Go(func() {
		if _, refused := dialServer(s, "ann", "secret", "/"); refused == "" {
			t.Error("logged in without an answer")
		}
	})
	clients.Go(func() { s.API().As("ann", "other").Show("/api/whoami") })
	for range 2 {
		<-asked
	}
	s.Stop()
	clients.Wait()
}

func TestPublishingDoesNotAskForEachMessage(t *testing.T) {
	t.Parallel()
	service := newLoginService(t)
	s := rig.Start(t, rig.Options{Config: service.config(&rig.Logged{}, "http")})
	conn, refused := dialServer(s, "ann", "secret", "/")
	if refused != "" {
		t.Fatal(refused)
	}
	ch, err := conn.Channel()
	rig.Must(t, err)
	rig.Must(t, errors.Join(declare("ann-1")(ch), ch.Confirm(false)))
	before := service.asked.Load()
	for i := range 1000 {
		rig.Must(t, publishTo("amq.topic", fmt.Sprint("ann.", i%3))(ch))
	}
	rig.Publish(t, ch, "ann-1", "last")
	if asked := service.asked.Load() - before; asked > 5 { // two exchanges, three topics
		t.Errorf("1,001 messages took %d questions", asked)
	}
}

func TestAListAsksOnceForEachVirtualHost(t *testing.T) {
	t.Parallel()
	service := newLoginService(t)
	cfg := service.config(&rig.Logged{}, "internal", "http")
	cfg.HTTPListen = "127.0.0.1:0"
	s := rig.Start(t, rig.Options{Config: cfg})
	for _, path := range []string{"/api/vhosts/other", "/api/permissions/other/guest", "/api/queues/other/1", "/api/queues/other/2", "/api/queues/other/3"} {
		if status, body := requestAPI(s, "PUT", path, func(r *http.Request) {
			r.SetBasicAuth("guest", "guest")
			r.Body = io.NopCloser(strings.NewReader(`{"configure":".*","write":".*","read":".*"}`))
		}); status >= 300 {
			t.Fatalf("PUT %s: %d %s", path, status, body)
		}
	}
	before := service.asked.Load()
	if status, body := requestAPI(s, "GET", "/api/queues", basic("ann", "secret")); status != http.StatusOK || body != "[]" {
		t.Errorf("%d %s, want nothing that ann may not see", status, body)
	}
	if asked := service.asked.Load() - before; asked != 3 { // one login, and one check for each virtual host
		t.Errorf("a list of three queues took %d questions, want 3", asked)
	}
}

func TestALoginServiceMayFailAndComeBack(t *testing.T) {
	t.Parallel()
	var log rig.Logged
	service := newLoginService(t)
	s := rig.Start(t, rig.Options{Config: service.config(&log, "internal", "http")})
	hung := make(chan struct{})
	defer close(hung)
	for _, test := range []struct {
		how  http.HandlerFunc
		want string // of the log
	}{
		{func(http.ResponseWriter, *http.Request) { <-hung }, "did not respond within 200ms"},
		{func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "/auth/user: EOF"},
	} {
		service.breaks(test.how)
		if _, got := dialServer(s, "ann", "secret", "/"); got != loginRefused {
			t.Errorf("login: %q, want %q", got, loginRefused)
		}
		if !strings.Contains(log.String(), test.want) {
			t.Errorf("the log does not say %q:\n%s", test.want, log.String())
		}
		if _, got := dialServer(s, "guest", "guest", "/"); got != "" {
			t.Errorf("the broker's own user is refused meanwhile: %s", got)
		}
	}
	service.broken.Store(nil)
	conn, got := dialServer(s, "ann", "secret", "/")
	if got != "" {
		t.Fatalf("refused after the service came back: %s", got)
	}
	service.breaks(func(http.ResponseWriter, *http.Request) { <-hung })
	try(t, conn, "declare while the service hangs", "ACCESS_REFUSED - configure access to queue 'ann-1' in vhost '/' refused for user 'ann'", declare("ann-1"))
	service.broken.Store(nil)
	try(t, conn, "declare after it came back", "", declare("ann-1"))
}

// identityProvider signs tokens.
type identityProvider struct {
	key    *ecdsa.PrivateKey
	signer jose.Signer
	config server.Config
	log    rig.Logged
}

func newIdentityProvider(t *testing.T, backends ...string) *identityProvider {
	t.Helper()
	p := &identityProvider{key: newKey(t)}
	var err error
	if p.signer, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: p.key, KeyID: "one"}}, nil); err != nil {
		t.Fatal(err)
	}
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: p.key.Public(), KeyID: "one"}}})
	rig.Must(t, err)
	p.config = server.Config{Logger: p.log.Logger(), HTTPListen: "127.0.0.1:0", Logins: server.LoginConfig{
		Backends: backends, OAuth2: server.OAuth2Login{Resource: "mq", Keys: []string{writeFile(t, "keys.json", string(set))}},
	}}
	return p
}

func (p *identityProvider) token(t *testing.T, user string, lasts time.Duration, scopes ...string) string {
	t.Helper()
	token, err := jwt.Signed(p.signer).Claims(map[string]any{
		"sub": user, "aud": "mq", "exp": time.Now().Add(lasts).Unix(), "scope": strings.Join(scopes, " "),
	}).Serialize()
	rig.Must(t, err)
	return token
}

func TestTokensLogIn(t *testing.T) {
	t.Parallel()
	p := newIdentityProvider(t, "internal", "oauth2")
	s := rig.Start(t, rig.Options{Config: p.config})
	token := p.token(t, "ann", time.Hour, "mq.configure:%2F/ann-*", "mq.write:%2F/*", "mq.write:%2F/amq.topic/ann.*")
	conn, refused := dialServer(s, "", token, "/")
	if refused != "" {
		t.Fatalf("%s\n%s", refused, p.log.String())
	}
	_, counted := requestAPI(s, "GET", "/api/auth/attempts/millrace@localhost/source", basic("guest", "guest"))
	if want := `"auth_attempts_succeeded":1,"protocol":"amqp091","remote_address":"127.0.0.1","username":"ann"}`; !strings.Contains(counted, want) {
		t.Errorf("the login is counted as %s, want %s", counted, want)
	}
	try(t, conn, "declare ann-1", "", declare("ann-1"))
	try(t, conn, "declare bob-1", "ACCESS_REFUSED - configure access to queue 'bob-1' in vhost '/' refused for user 'ann'", declare("bob-1"))
	try(t, conn, "publish ann.x", "", publishTo("amq.topic", "ann.x"))
	try(t, conn, "publish bob.x", "ACCESS_REFUSED - write access to topic 'bob.x' in exchange 'amq.topic' in vhost '/' refused for user 'ann'", publishTo("amq.topic", "bob.x"))
	try(t, conn, "publish as bob", "PRECONDITION_FAILED - user_id property set to 'bob' but authenticated user was 'ann'", func(ch *amqp091.Channel) error {
		return ch.Publish("", "ann-1", false, false, amqp091.Publishing{UserId: "bob"})
	})
	for name, token := range map[string]string{
		"expired": p.token(t, "ann", -time.Minute, "mq.read:*/*"), "a password": "guest", "cut off": token[:len(token)-5],
	} {
		if _, got := dialServer(s, "ann", token, "/"); got != loginRefused {
			t.Errorf("%s: %q, want %q", name, got, loginRefused)
		}
	}
	if _, got := dialServer(s, "ann", p.token(t, "ann", time.Hour, "mq.read:shop/*"), "/"); got != "NOT_ALLOWED - access to vhost '/' refused for user 'ann'" {
		t.Errorf("another virtual host's token: %q", got)
	}
	if want := "oauth2: the token has expired"; !strings.Contains(p.log.String(), want) {
		t.Errorf("the log does not say %q:\n%s", want, p.log.String())
	}
	if strings.Contains(p.log.String(), token[:20]) {
		t.Errorf("the log has a token:\n%s", p.log.String())
	}
}

func TestATokenEndsItsConnectionUnlessItIsRenewed(t *testing.T) { // CONN-10
	t.Parallel()
	p := newIdentityProvider(t, "oauth2")
	s := rig.Start(t, rig.Options{Config: p.config})
	open := func() (*amqp091.Connection, chan *amqp091.Error) {
		conn, refused := dialServer(s, "", p.token(t, "ann", 3*time.Second, "mq.configure:*/*"), "/")
		if refused != "" {
			t.Fatal(refused)
		}
		return conn, conn.NotifyClose(make(chan *amqp091.Error, 1))
	}
	left, ended := open()
	renewed, lost := open()
	stolen, refused := open()

	try(t, renewed, "publish", "ACCESS_REFUSED - write access to exchange 'amq.fanout' in vhost '/' refused for user 'ann'", publishTo("amq.fanout", ""))
	rig.Must(t, renewed.UpdateSecret(p.token(t, "ann", time.Hour, "mq.write:*/*"), "expires soon"))
	try(t, renewed, "publish with the new token", "", publishTo("amq.fanout", ""))
	try(t, renewed, "declare with the new token", "ACCESS_REFUSED - configure access to queue 'q' in vhost '/' refused for user 'ann'", declare("q"))

	_ = stolen.UpdateSecret(p.token(t, "bob", time.Hour, "mq.write:*/*"), "")
	if told := wait(t, refused); told == nil || told.Reason != "NOT_ALLOWED - New secret was refused by one of the backends" {
		t.Errorf("another's token: %v", told)
	}
	if told := wait(t, ended); told == nil || told.Reason != "CONNECTION_FORCED - credential expired" {
		t.Errorf("an expired token: %v", told)
	}
	if !left.IsClosed() || renewed.IsClosed() {
		t.Errorf("the connection that was left alone is closed: %v; the renewed one: %v, %v", left.IsClosed(), renewed.IsClosed(), len(lost))
	}
	try(t, renewed, "publish after the first token has expired", "", publishTo("amq.fanout", ""))
}

func wait[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(rig.Timeout):
		t.Fatal("nothing comes")
	}
	return value
}

// requestAPI asks the management API; how sets who asks.
func requestAPI(r *rig.Server, method, path string, how func(*http.Request)) (status int, body string) {
	r.T.Helper()
	got := apitest.At("http://"+r.HTTP).With(how).Do(r.T, method, path, nil)
	return got.StatusCode, strings.TrimSpace(got.Text)
}

func bearer(token string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
}

func basic(user, password string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(user, password) }
}

func form(user, password string) func(*http.Request) {
	return func(r *http.Request) {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Body = io.NopCloser(strings.NewReader(url.Values{"username": {user}, "password": {password}}.Encode()))
	}
}

func TestTheManagementAPITakesTokens(t *testing.T) { // API-02
	t.Parallel()
	p := newIdentityProvider(t, "internal", "oauth2")
	s := rig.Start(t, rig.Options{Config: p.config})
	manager := p.token(t, "ann", time.Hour, "mq.tag:management", "mq.read:shop/*")
	const failed = `{"error":"not_authorized","reason":"Login failed"}`
	for _, test := range []struct {
		name, method, path string
		how                func(*http.Request)
		status             int
		body               string
	}{
		{"bearer", "GET", "/api/whoami", bearer(manager), 200, `{"is_internal_user":false,"name":"ann","tags":["management"]}`},
		{"password", "GET", "/api/whoami", basic("ann", manager), 200, `{"is_internal_user":false,"name":"ann","tags":["management"]}`},
		{"no tag", "GET", "/api/whoami", bearer(p.token(t, "ann", time.Hour, "mq.read:*/*")), 401, `{"error":"not_authorised","reason":"Not management user"}`},
		{"another virtual host", "GET", "/api/queues/%2F", bearer(manager), 401, `{"error":"not_authorised","reason":"User not authorised to access virtual host"}`},
		{"lists", "GET", "/api/queues", bearer(manager), 200, `[]`},
		{"expired", "GET", "/api/whoami", bearer(p.token(t, "ann", -time.Hour, "mq.tag:management")), 401, failed},
		{"a password is no token", "GET", "/api/whoami", bearer("guest"), 401, failed},
		{"form", "POST", "/api/login", form("guest", "guest"), 200, `"ok"`},
		{"form with a token", "POST", "/api/login", form("", manager), 200, `"ok"`},
		{"form with a wrong password", "POST", "/api/login", form("guest", "wrong"), 401, failed},
		{"form without anything", "POST", "/api/login", form("", ""), 401, ""},
	} {
		if status, body := requestAPI(s, test.method, test.path, test.how); status != test.status || body != test.body {
			t.Errorf("%s: %d %s, want %d %s", test.name, status, body, test.status, test.body)
		}
	}
}

func TestLoginsAreCounted(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	dialServer(s, "guest", "guest", "/")
	dialServer(s, "guest", "wrong", "/")
	dialServer(s, "nobody", "guest", "/")
	requestAPI(s, "GET", "/api/whoami", basic("guest", "wrong"))
	counts := func(path string) string {
		t.Helper()
		_, body := requestAPI(s, "GET", path, basic("guest", "guest"))
		return body
	}
	const node = "/api/auth/attempts/millrace@localhost"
	const amqpCounts = `{"auth_attempts":3,"auth_attempts_failed":2,"auth_attempts_succeeded":1,"protocol":"amqp091"}`
	if got, want := counts(node), `[`+amqpCounts+`,{"auth_attempts":2,"auth_attempts_failed":1,"auth_attempts_succeeded":1,"protocol":"http"}]`; got != want {
		t.Errorf("counted %s, want %s", got, want)
	}
	if got, want := counts(node+"/source"), `{"auth_attempts":1,"auth_attempts_failed":1,"auth_attempts_succeeded":0,"protocol":"amqp091","remote_address":"127.0.0.1","username":"nobody"}`; !strings.Contains(got, want) {
		t.Errorf("counted by source %s, want %s in it", got, want)
	}
	if status, _ := requestAPI(s, "DELETE", node, basic("guest", "guest")); status != http.StatusNoContent {
		t.Errorf("reset: %d", status)
	}
	if got := counts(node); strings.Contains(got, "amqp091") {
		t.Errorf("after the reset: %s", got)
	}
}

func TestOthersMayCheckThePasswordOfTheBrokersOwnUsers(t *testing.T) {
	t.Parallel()
	p := newIdentityProvider(t, "oauth2:internal")
	s := rig.Start(t, rig.Options{Config: p.config})
	conn, refused := dialServer(s, "", p.token(t, "guest", time.Hour), "/") // no scope at all
	if refused != "" {
		t.Fatal(refused)
	}
	try(t, conn, "declare", "", declare("q"))
	if _, got := dialServer(s, "", p.token(t, "nobody", time.Hour, "mq.configure:*/*"), "/"); got != loginRefused {
		t.Errorf("a user whom the broker does not know: %q, want %q", got, loginRefused)
	}
	if _, got := dialServer(s, "guest", "guest", "/"); got != loginRefused {
		t.Errorf("a password where tokens are asked for: %q, want %q", got, loginRefused)
	}
}

func TestSettingsOfLoginsAreChecked(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		logins server.LoginConfig
		want   []string
	}{
		{"nothing", server.LoginConfig{}, nil},
		{"a name that is none", server.LoginConfig{Backends: []string{"internal", "radius"}}, []string{`unknown auth backend "radius"`}},
		{"twice", server.LoginConfig{Backends: []string{"internal", "internal"}}, []string{"internal is listed twice"}},
		{"without their settings", server.LoginConfig{Backends: []string{"http", "oauth2:internal"}}, []string{"user URL is missing", "resource server id is missing", "no signing keys"}},
		{"settings that nobody uses", server.LoginConfig{Backends: []string{"internal"}, HTTP: server.HTTPLogin{Method: "put"}}, nil},
	} {
		cfg := valid()
		cfg.Logins = test.logins
		err := cfg.Validate()
		for _, want := range test.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", test.name, err, want)
			}
		}
		if test.want == nil && err != nil {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}
