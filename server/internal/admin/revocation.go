package admin

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

const (
	// pollRightsEvery is how often a request that neither reads nor writes is checked.
	pollRightsEvery = time.Second
	// reauthenticateEvery is how often a long request's credentials are checked again, because a login service announces no changes.
	reauthenticateEvery = 10 * time.Second
	// longestUnchecked is how long a request may continue on a node that has no copy of the users.
	longestUnchecked = 3 * reauthenticateEvery
)

var errRevoked = &failure{http.StatusUnauthorized, "not_authorised", "the user's login expired or its permissions changed during the request"}

// rights ends a request when its user is deleted, gets another password, or loses a tag or a virtual host that the request has used, and
// when its token expires or its session is logged out. The request checks it after reading its body and before each write of a streamed answer.
//
// It is safe for concurrent use. A nil *rights, which the operator has, never ends.
type rights struct {
	control     func() *access.Control // returns nil while a cluster node changes its role
	credentials access.Credentials
	session     *session // nil if the request has none
	loopback    bool
	login       access.Login
	cancel      context.CancelCauseFunc

	mu struct {
		sync.Mutex
		state         *access.State // in which the rights were last found valid
		authenticated time.Time
		vhosts        map[string]struct{}
		revoked       bool
		settled       bool // they no longer end
	}
}

// watchRights returns the rights of a request whose user has just logged in, and a context that ends with them. before is a state from
// before the login. The caller must call stop.
func (a *API) watchRights(
	r *http.Request, with access.Credentials, s *session, user access.Login, before *access.State,
) (g *rights, ctx context.Context, stop func()) {
	g = &rights{control: a.control, credentials: with, session: s, loopback: clientOf(r).Loopback, login: user}
	g.mu.state, g.mu.authenticated, g.mu.vhosts = before, time.Now(), make(map[string]struct{})
	ctx, g.cancel = context.WithCancelCause(r.Context())
	var poll func()
	poll = func() {
		if ctx.Err() == nil && g.check() == nil {
			time.AfterFunc(pollRightsEvery, poll)
		}
	}
	first := time.AfterFunc(pollRightsEvery, poll)
	return g, ctx, func() {
		first.Stop()
		g.cancel(nil)
	}
}

// dependOn records that the request relies on the user's access to a virtual host.
func (g *rights) dependOn(vhost string) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.mu.vhosts[vhost]; !known {
		g.mu.vhosts[vhost] = struct{}{}
		if g.login.Authority == nil {
			g.mu.state = nil // the access may have been withdrawn since the caller saw it
		}
	}
}

// check returns errRevoked once the rights have ended. It may wait for a login service.
func (g *rights) check() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.revoked = g.mu.revoked || !g.mu.settled && !g.validLocked(time.Now()); g.mu.revoked {
		g.cancel(errRevoked)
		return errRevoked
	}
	return nil
}

// settle is a last check, for a request that may take its own user's rights away and must still send its result.
func (g *rights) settle() error {
	err := g.check()
	if g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.mu.settled = true
	}
	return err
}

func (g *rights) validLocked(now time.Time) bool {
	if !g.login.Expires.IsZero() && !now.Before(g.login.Expires) {
		return false
	}
	control := g.control()
	if control == nil {
		return now.Sub(g.mu.authenticated) < longestUnchecked
	}
	state, due := control.State(), now.Sub(g.mu.authenticated) >= reauthenticateEvery
	if state == g.mu.state && !due {
		return true
	}
	current, ok := g.login.Current(state, now)
	if ok && due {
		var err error
		current, err = control.Authenticate(g.credentials, g.loopback)
		ok, g.mu.authenticated = err == nil && current.Identity() == g.login.Identity(), now
	}
	lost := func(tag string) bool { return !current.Has(tag) }
	if !ok || g.session.loggedOut(state) || current.PasswordHash != g.login.PasswordHash || slices.ContainsFunc(g.login.Tags, lost) {
		return false
	}
	for vhost := range g.mu.vhosts {
		if !current.MayEnter(state, vhost) {
			return false
		}
	}
	g.mu.state = state
	return true
}
