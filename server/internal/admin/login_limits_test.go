package admin_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// slowService announces each login, and refuses it once release is closed.
type slowService struct{ asked, release chan struct{} }

func (s slowService) Authenticate(access.Credentials) (access.Login, error) {
	s.asked <- struct{}{}
	<-s.release
	return access.Login{}, errors.New("refused")
}

func TestLoginsBeyondTheLimitWaitOnlyWhileTheirClientDoes(t *testing.T) {
	const limit = 64
	service := slowService{make(chan struct{}, limit+1), make(chan struct{})}
	f := newFixtureWith(t, broker.Config{Logins: []access.Step{{Name: "http", Backend: service}}})
	var requests sync.WaitGroup
	defer requests.Wait()
	defer close(service.release)
	start := func(ctx context.Context) <-chan struct{} {
		ended := make(chan struct{})
		requests.Go(func() {
			defer close(ended)
			r := httptest.NewRequestWithContext(ctx, "GET", "/api/whoami", nil)
			r.SetBasicAuth("ann", "x")
			f.api.ServeHTTP(httptest.NewRecorder(), r)
		})
		return ended
	}
	for range limit {
		start(t.Context())
		<-service.asked
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	select {
	case <-start(gone):
	case <-service.asked:
		t.Error("the service is asked for one more login")
	}
}

func TestLoginCountsDoNotKeepTheRequest(t *testing.T) {
	f := newFixture(t)
	name := strings.Repeat("x", 40<<10)
	if _, err := f.broker.Login(access.Credentials{Name: name, Password: "x", Protocol: "http"}, true); err == nil {
		t.Fatal("the login succeeds")
	}
	sources := f.broker.LoginSources()
	for source := range sources {
		if unsafe.StringData(source.User) == unsafe.StringData(name) {
			t.Error("the counter refers to the whole name")
		}
	}
	if len(sources) != 1 {
		t.Errorf("%d sources, want 1", len(sources))
	}
}
