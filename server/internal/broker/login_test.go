package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// elsewhere is a back end that lets in the user foreign, and an authority that permits him everything but some topics.
type elsewhere struct {
	asked atomic.Int32
	lasts time.Duration // of a login; 0 is for ever
}

func (e *elsewhere) Authenticate(with access.Credentials) (access.Login, error) {
	if with.Name != "foreign" {
		return access.Login{}, errors.New("a stranger")
	}
	login := access.Login{User: access.User{Name: "foreign"}, Authority: e}
	if e.lasts > 0 {
		login.Expires = time.Now().Add(e.lasts)
		login.Renew = func(secret string) (access.Login, error) {
			return e.Authenticate(access.Credentials{Name: secret})
		}
	}
	return login, nil
}

func (e *elsewhere) MayEnter(vhost string) bool                            { return vhost == "/" }
func (e *elsewhere) Allows(string, access.Operation, access.Resource) bool { return true }
func (e *elsewhere) Generation() uint64                                    { return 0 }

func (e *elsewhere) AllowsTopic(_ string, _ access.Operation, _, key string) bool {
	e.asked.Add(1)
	return key != "secret"
}

func (e *elsewhere) steps() []access.Step {
	return []access.Step{{Name: "internal"}, {Name: "elsewhere", Backend: e}}
}

// closed returns why the connection was asked to close, if it was.
func closed(s *coretest.Sink) string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return strings.Join(s.Mu.Closes, "; ")
}

// Whether a key is a topic depends on the exchange, which may be another one by the next message.
func TestATopicIsCheckedOnceItsExchangeHasTopics(t *testing.T) {
	t.Parallel()
	backend := &elsewhere{}
	f := coretest.OpenWith(t, broker.Config{Logins: backend.steps()})
	c := f.ClientOf(f.User("foreign", "x"), "/")
	publish := func() string {
		t.Helper()
		_, err := c.Ch.Publish(coretest.Publication("x", "secret", coretest.Persistent, "m"))
		return fmt.Sprint(err, c.Flush())
	}
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct"})
	for range 3 {
		if got := publish(); got != "<nil> <nil>" {
			t.Fatalf("to a direct exchange: %s", got)
		}
	}
	if n := backend.asked.Load(); n != 0 {
		t.Errorf("asked %d times about topics of a direct exchange", n)
	}
	if err := c.DeleteExchange("x", false); err != nil {
		t.Fatal(err)
	}
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic"})
	const want = "write access to topic 'secret' in exchange 'x' in vhost '/' refused for user 'foreign' <nil>"
	if got := publish(); got != want {
		t.Errorf("to a topic exchange: %s, want %s", got, want)
	}
}

func TestAConnectionEndsWithItsLogin(t *testing.T) {
	t.Parallel()
	backend := &elsewhere{lasts: time.Hour}
	f := coretest.OpenWith(t, broker.Config{Logins: backend.steps()})
	synctest.Test(t, func(t *testing.T) {
		left, renewed := f.ClientOf(f.User("foreign", "x"), "/"), f.ClientOf(f.User("foreign", "x"), "/")
		time.Sleep(59 * time.Minute)
		if err := renewed.Rights.Renew("stranger"); fmt.Sprint(err) != "New secret was refused by one of the backends" {
			t.Errorf("a wrong secret: %v", err)
		}
		if err := renewed.Rights.Renew("foreign"); err != nil {
			t.Errorf("a good secret: %v", err)
		}
		time.Sleep(59 * time.Minute)
		synctest.Wait()
		if got, want := closed(left.Sink), "credential expired"; got != want {
			t.Errorf("the login that has ended: closed with %q, want %q", got, want)
		}
		if got := closed(renewed.Sink); got != "" {
			t.Errorf("the renewed login: closed with %q", got)
		}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if got := fmt.Sprint(renewed.Rights.Renew("foreign")); got != "credential expired" {
			t.Errorf("renewed too late: %s", got)
		}
		left.Disconnect()
		renewed.Disconnect()
	})
}

func TestOnlyOurOwnUsersAreDeletedWithTheirConnections(t *testing.T) {
	t.Parallel()
	backend := &elsewhere{}
	f := coretest.OpenWith(t, broker.Config{Logins: backend.steps()})
	c := f.ClientOf(f.User("foreign", "x"), "/")
	changeAccess(f, access.PutUser{User: access.User{Name: "foreign"}}, access.DeleteUser{Name: "foreign"})
	if got := closed(c.Sink); got != "" {
		t.Errorf("closed with %q when a user of the same name was deleted", got)
	}
	if _, err := f.Broker.Connect(f.User("foreign", "x"), "none", coretest.NewSink(f.Broker)); fmt.Sprint(err) != "vhost none not found" {
		t.Errorf("to a virtual host that does not exist: %v", err)
	}
	changeAccess(f, coretest.PutHost("other"))
	if _, err := f.Broker.Connect(f.User("foreign", "x"), "other", coretest.NewSink(f.Broker)); fmt.Sprint(err) != "access to vhost 'other' refused for user 'foreign'" {
		t.Errorf("to a virtual host that he may not enter: %v", err)
	}
}

func TestSourcesOfLoginsAreBounded(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{})
	for i := range 1500 {
		_, _ = f.Broker.Login(access.Credentials{Name: fmt.Sprint(i), Protocol: "http", Peer: "10.0.0.1"}, false)
	}
	sources := f.Broker.LoginSources()
	if _, latest := sources[broker.LoginSource{Protocol: "http", Peer: "10.0.0.1", User: "1499"}]; len(sources) != 1000 || !latest {
		t.Errorf("%d sources are kept, the latest among them: %v; want 1000", len(sources), latest)
	}
	if got, want := f.Broker.LoginCounts(), []broker.LoginCount{{Protocol: "http", Failed: 1500}}; !slices.Equal(got, want) {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}
