package httpauth_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/httpauth"
)

func TestASavedLoginAsksTheServiceAgain(t *testing.T) {
	s := newService(t)
	s.does(says("allow monitoring"))
	f := open(t, httpauth.Config{UserURL: s.URL + "/auth/user", Timeout: time.Minute})
	login, err := f.Authenticate(ann)
	if err != nil {
		t.Fatal(err)
	}
	saved := login.Save()
	if want := "ip=10.0.0.7&tags=monitoring"; saved.Rights != want {
		t.Errorf("saved %q, want %q", saved.Rights, want)
	}
	s.wasAsked()

	s.does(func(w http.ResponseWriter, _ *http.Request) { // as slow as a timeout
		f.clock.Add(int64(time.Minute))
		w.WriteHeader(http.StatusGatewayTimeout)
	})
	for range 3 {
		if _, err := f.Resume("ann", "/", saved.Rights); !errors.Is(err, access.ErrUnavailable) {
			t.Errorf("without an answer: %v", err)
		}
	}
	if asked := s.wasAsked(); !slices.Equal(asked, []string{"GET /auth/vhost?username=ann&vhost=%2F&ip=10.0.0.7&tags=monitoring"}) {
		t.Errorf("asked:\n%s", strings.Join(asked, "\n"))
	}

	f.clock.Add(int64(3 * time.Minute))
	for _, answer := range []string{"deny", "allow"} {
		s.does(says(answer))
		rights, err := f.Resume("ann", "/", saved.Rights)
		if err != nil || rights.Allows("/", access.Write, access.Exchange("x")) != (answer == "allow") {
			t.Errorf("the service says %s: error %v, or the opposite decision", answer, err)
		}
	}
}
