package httpauth_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/httpauth"
)

// service is one that was written for RabbitMQ.
type service struct {
	*httptest.Server
	mu    sync.Mutex
	asked []string
	reply func(w http.ResponseWriter, r *http.Request)
}

func newService(t testing.TB) *service {
	s := &service{reply: says("allow")}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		s.asked = append(s.asked, strings.TrimSpace(fmt.Sprint(r.Method, " ", r.URL, " ", string(body))))
		reply := s.reply
		s.mu.Unlock()
		reply(w, r)
	}))
	t.Cleanup(s.Close)
	return s
}

func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }
}

func (s *service) does(reply http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reply = reply
}

// wasAsked returns the questions since the last call.
func (s *service) wasAsked() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := s.asked
	s.asked = nil
	return asked
}

// fixture asks a service, and has a clock that the test sets.
type fixture struct {
	*httpauth.Service
	clock atomic.Int64
	log   strings.Builder
}

func open(t testing.TB, cfg httpauth.Config) *fixture {
	t.Helper()
	f := &fixture{}
	asking, err := httpauth.New(context.Background(), cfg, nil, slog.New(slog.NewTextHandler(&f.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	f.Service = asking
	f.SetClock(func() time.Time { return time.Unix(1_000_000, f.clock.Load()) })
	return f
}

var ann = access.Credentials{Name: "ann", Password: "pä&ss=1", Peer: "10.0.0.7", Protocol: "amqp091"}

func TestQuestionsAreRabbitMQs(t *testing.T) {
	s := newService(t)
	s.does(says("allow Monitoring policymaker"))
	for method, form := range map[string]string{"get": "GET /auth/%s?%s", "post": "POST /auth/%s %s"} {
		t.Run(method, func(t *testing.T) {
			f := open(t, httpauth.Config{UserURL: s.URL + "/auth/user", Method: method})
			login, err := f.Authenticate(ann)
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{"monitoring", "policymaker"}; login.Name != "ann" || !slices.Equal(login.Tags, want) {
				t.Errorf("logged in as %q with %q, want ann with %q", login.Name, login.Tags, want)
			}
			login.Authority.MayEnter("/")
			login.Authority.Allows("/", access.Configure, access.Queue("my orders"))
			login.Authority.Allows("/", access.Write, access.Exchange("amq.default"))
			login.Authority.AllowsTopic("/", access.Write, "events", "eu\x1fpaid") // a dot within an MQTT level
			if _, err := f.Authenticate(access.Credentials{Name: "CN=ann", CertificateVerified: true}); err != nil {
				t.Error(err)
			}
			const tags = "tags=monitoring+policymaker"
			want := []string{
				fmt.Sprintf(form, "user", "username=ann&password=p%C3%A4%26ss%3D1"),
				fmt.Sprintf(form, "vhost", "username=ann&vhost=%2F&ip=10.0.0.7&"+tags),
				fmt.Sprintf(form, "resource", "username=ann&vhost=%2F&resource=queue&name=my+orders&permission=configure&"+tags),
				fmt.Sprintf(form, "resource", "username=ann&vhost=%2F&resource=exchange&name=amq.default&permission=write&"+tags),
				fmt.Sprintf(form, "topic", "username=ann&vhost=%2F&resource=topic&name=events&permission=write&"+tags+
					"&routing_key=eu.paid&variable_map.username=ann&variable_map.vhost=%2F"),
				fmt.Sprintf(form, "user", "username=CN%3Dann"),
			}
			if got := s.wasAsked(); !slices.Equal(got, want) {
				t.Errorf("asked\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

// The expected requests were recorded from RabbitMQ 4.2.5.
func TestTheServiceLearnsTheClientIDAndTheVirtualHost(t *testing.T) {
	s := newService(t)
	f := open(t, httpauth.Config{UserURL: s.URL + "/user"})
	login, err := f.Authenticate(access.Credentials{Name: "ann", Password: "pw", Peer: "::1", VHost: "/", ClientID: "dev-7"})
	if err != nil {
		t.Fatal(err)
	}
	resumed, err := f.Resume("ann", "/", login.Save().Rights) // as for a will after a restart
	if err != nil {
		t.Fatal(err)
	}
	login.Authority.Allows("/", access.Write, access.Exchange("amq.topic"))
	resumed.AllowsTopic("/", access.Write, "amq.topic", "a.b")
	if _, err := f.Authenticate(access.Credentials{Name: "bob", Password: "pw", Protocol: "http", VHost: "/"}); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"GET /user?username=ann&vhost=%2F&client_id=dev-7&password=pw",
		"GET /vhost?username=ann&vhost=%2F&ip=%3A%3A1&tags=&client_id=dev-7",
		"GET /resource?username=ann&vhost=%2F&resource=exchange&name=amq.topic&permission=write&tags=&client_id=dev-7",
		"GET /topic?username=ann&vhost=%2F&resource=topic&name=amq.topic&permission=write&tags=&routing_key=a.b" +
			"&variable_map.client_id=dev-7&variable_map.username=ann&variable_map.vhost=%2F",
		"GET /user?username=bob&password=pw&vhost=%2F",
	}
	if got := s.wasAsked(); !slices.Equal(got, want) {
		t.Errorf("asked\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestWhatIsNoClearYesIsANo(t *testing.T) {
	s := newService(t)
	at := s.URL + "/user"
	for _, test := range []struct {
		name  string
		reply http.HandlerFunc
		want  string // of the log; empty is a yes
	}{
		{"allow", says("allow"), ""},
		{"in capitals, with a line break", says("ALLOW\r\n"), ""},
		{"created", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(w, "allow")
		}, ""},
		{"deny", says("deny"), "denied by the service"},
		{"deny with a reason", says("Deny Account locked"), `denied by the service: "Account locked"`},
		{"nothing", says(""), at + ` returned neither allow nor deny: ""`},
		{"allowed", says("allowed"), at + ` returned neither allow nor deny: "allowed"`},
		{"a page", says("<html>allow"), at + ` returned neither allow nor deny: "<html>allow"`},
		{"an error", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "allow", http.StatusInternalServerError) }, at + " returned status 500"},
		{"a redirect", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/other", http.StatusFound) }, at + " returned status 302"},
		{"too much", says("allow " + strings.Repeat("tag ", 1<<20)), at + " returned more than 16 KiB"},
		{"hangs up", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, at + ": EOF"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s.does(test.reply)
			f := open(t, httpauth.Config{UserURL: at})
			_, err := f.Authenticate(ann)
			if got := text(err); got != test.want {
				t.Errorf("%q, want %q", got, test.want)
			}
		})
	}
	s.Close()
	_, err := open(t, httpauth.Config{UserURL: at}).Authenticate(ann)
	if got := text(err); !strings.HasPrefix(got, at+": dial tcp") || strings.Contains(got, "ss%3D1") {
		t.Errorf("a service that is gone: %q; want it named, without the question", got)
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

func TestAServiceThatHangsIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := open(t, httpauth.Config{UserURL: "http://id.example.com/user"})
		f.SetTransport(transport(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}))
		began := time.Now()
		_, err := f.Authenticate(ann)
		if want := "http://id.example.com/user did not respond within 5s"; text(err) != want || time.Since(began) != 5*time.Second {
			t.Errorf("%v after %v, want %s", err, time.Since(began), want)
		}
	})
}

func TestTheEndOfTheBrokerEndsQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		s, err := httpauth.New(ctx, httpauth.Config{UserURL: "http://id.example.com/user"}, nil, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		s.SetTransport(transport(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}))
		time.AfterFunc(time.Second, end)
		began := time.Now()
		_, err = s.Authenticate(ann)
		if want := "http://id.example.com/user had not responded when the broker stopped"; text(err) != want || time.Since(began) != time.Second {
			t.Errorf("%v after %v, want %s", err, time.Since(began), want)
		}
	})
}

func TestAYesIsGoodForAShortTimeAndANoForNone(t *testing.T) {
	s := newService(t)
	f := open(t, httpauth.Config{UserURL: s.URL + "/user"})
	login, err := f.Authenticate(ann)
	if err != nil {
		t.Fatal(err)
	}
	again, _ := f.Authenticate(ann) // another connection of the same user
	s.wasAsked()
	write := func(u access.Login) bool { return u.Authority.Allows("/", access.Write, access.Exchange("x")) }
	for range 3 {
		if !write(login) || !write(again) {
			t.Fatal("not allowed")
		}
	}
	if n := len(s.wasAsked()); n != 1 {
		t.Errorf("asked %d times, want once", n)
	}
	s.does(says("deny too late"))
	f.clock.Store(int64(15*time.Second - 1))
	if !write(login) {
		t.Error("not allowed within 15 s")
	}
	f.clock.Store(int64(15 * time.Second))
	for range 2 {
		if write(login) {
			t.Error("allowed after 15 s")
		}
	}
	if n := len(s.wasAsked()); n != 2 {
		t.Errorf("asked %d times for a no, want each time", n)
	}
	if got := f.log.String(); !strings.Contains(got, `reason="too late"`) {
		t.Errorf("the log does not say why:\n%s", got)
	}
	s.does(says("allow"))
	if !write(login) {
		t.Error("not allowed as soon as the service says so")
	}
}

func TestAnotherPasswordIsAnotherQuestion(t *testing.T) {
	s := newService(t)
	f := open(t, httpauth.Config{UserURL: s.URL + "/user"})
	if _, err := f.Authenticate(ann); err != nil {
		t.Fatal(err)
	}
	s.does(says("deny"))
	wrong := ann
	wrong.Password = "guess"
	if _, err := f.Authenticate(wrong); err == nil {
		t.Error("a wrong password is taken while the right one is remembered")
	}
}

func TestTokensAreNotShownToTheService(t *testing.T) {
	s := newService(t)
	f := open(t, httpauth.Config{UserURL: s.URL + "/user"})
	_, err := f.Authenticate(access.Credentials{Password: "token", Bearer: true})
	if !errors.Is(err, access.ErrIsToken) || len(s.wasAsked()) > 0 {
		t.Errorf("%v; want no question", err)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	f := open(t, httpauth.Config{UserURL: "http://id.example.com/user"})
	f.SetTransport(transport(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("allow"))}, nil
	}))
	login, err := f.Authenticate(ann)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 40_000 {
		login.Authority.AllowsTopic("/", access.Write, "x", fmt.Sprint(i))
	}
	if n := f.Remembered(); n == 0 || n > 16384 {
		t.Errorf("%d answers are remembered, want at most 16384", n)
	}
}

func TestAddressesFollowFromTheFirst(t *testing.T) {
	s := newService(t)
	f := open(t, httpauth.Config{UserURL: s.URL + "/users/user.php?site=1", TopicURL: s.URL + "/t"})
	login, err := f.Authenticate(access.Credentials{Name: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	login.Authority.MayEnter("v")
	login.Authority.AllowsTopic("v", access.Read, "x", "k")
	got := s.wasAsked()
	for i, want := range []string{"GET /users/user.php?site=1&username=ann", "GET /users/vhost.php?site=1&username=ann", "GET /t?username=ann"} {
		if !strings.HasPrefix(got[i], want) {
			t.Errorf("asked %s, want %s", got[i], want)
		}
	}
}

func TestConfigurationNamesItsFaults(t *testing.T) {
	for _, test := range []struct {
		name string
		cfg  httpauth.Config
		want string
	}{
		{"nothing", httpauth.Config{}, "the user URL is missing"},
		{"no URL", httpauth.Config{UserURL: "id.example.com/user"}, "is not an http or https URL"},
		{"others do not follow", httpauth.Config{UserURL: "https://id.example.com/who"}, "the vhost URL is missing"},
		{"method", httpauth.Config{UserURL: "https://id/user", Method: "put"}, `unknown method "put"; choose get or post`},
		{"half a certificate", httpauth.Config{UserURL: "https://id/user", CertificateFile: "c"}, "set both --auth-http-cert and --auth-http-key"},
		{"good", httpauth.Config{UserURL: "https://id/user", Method: "POST"}, ""},
	} {
		if err := test.cfg.Validate(); !strings.Contains(text(err), test.want) || test.want == "" && err != nil {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
}
