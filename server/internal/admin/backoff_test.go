package admin_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestHTTPLoginsFromAnAddressWaitAfterFailures(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"management"})
	synctest.Test(t, func(t *testing.T) {
		ask := func(peer, user string, status int, want time.Duration) {
			t.Helper()
			f.peer, f.user = peer, user
			start := time.Now()
			f.want(status, "GET", "/api/whoami", "")
			if time.Since(start) != want {
				t.Errorf("%s from %s is answered after %v, want %v", user, peer, time.Since(start), want)
			}
		}
		const guesser, neighbour = "192.0.2.1:1000", "192.0.2.2:1000"
		for range 5 {
			ask(guesser, "!ann", http.StatusUnauthorized, 0)
		}
		ask(guesser, "!bob", http.StatusUnauthorized, 500*time.Millisecond)
		ask(neighbour, "ann", http.StatusOK, 0)

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, "GET", "http://broker/api/whoami", nil)
		r.RemoteAddr = guesser
		r.SetBasicAuth("ann", "ann")
		start := time.Now()
		f.api.ServeHTTP(httptest.NewRecorder(), r)
		if time.Since(start) != 100*time.Millisecond {
			t.Errorf("a request whose client has gone ends after %v", time.Since(start))
		}
		ask(guesser, "ann", http.StatusOK, time.Second)
		ask(guesser, "ann", http.StatusOK, 0)
	})
}
