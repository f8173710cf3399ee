package admin

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// sessionPath is where the web console logs in, with a form of username and password, and logs out.
const sessionPath = "/api/session"

const (
	// sessionLasts is how long a session goes on without a new login.
	sessionLasts = 12 * time.Hour
	// maxCookie is what browsers keep; a longer one they drop without a word.
	maxCookie = 4000
)

// sessions are kept by the browsers, not here: a cookie holds name and password, encrypted with a key that only this process knows, or
// only the nodes of its cluster. Each request is a login like any other, so a changed password or a deleted user ends a session at once.
// So does the restart of a single node. A session never passes to another user with the same name and password. A logout is
// noted in the log, so that a copy of the cookie is refused on every node.
type sessions struct {
	secrets func() [][]byte
	path    string // of the cookie
}

// session is what the cookie holds.
type session struct {
	Name     string          `json:"name"`
	Password string          `json:"password"`
	Ends     time.Time       `json:"ends"`
	User     access.Identity `json:"user"`
}

func newSessions(secrets func() [][]byte, pathPrefix string) sessions {
	if secrets == nil {
		own := [][]byte{[]byte(rand.Text())}
		secrets = func() [][]byte { return own }
	}
	return sessions{secrets, pathPrefix + "/"}
}

// sessionCipher derives the cipher for cookies from a secret that may have other uses too.
func sessionCipher(secret []byte) cipher.AEAD {
	key, err := hkdf.Key(sha256.New, secret, nil, "millrace console session", 32)
	if err != nil {
		panic(err) // the length is valid
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err)
	}
	seal, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return seal
}

// open decrypts a cookie. It tries each secret, because nodes list them in different orders during a rotation.
func (s sessions) open(sealed []byte) (text []byte, ok bool) {
	for _, secret := range s.secrets() {
		if text, err := sessionCipher(secret).Open(nil, nil, sealed, nil); err == nil {
			return text, true
		}
	}
	return nil, false
}

// cookieName tells brokers on one machine apart: browsers send a cookie to all ports of a host.
func cookieName(r *http.Request) string {
	_, port, err := net.SplitHostPort(r.Host)
	if err != nil {
		return "millrace"
	}
	return "millrace-" + port
}

// read returns the session of a request, or nil if it has none.
func (s sessions) read(r *http.Request) *session {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return nil
	}
	sealed, err := base64.RawURLEncoding.DecodeString(cookie.Value)
	if err != nil {
		return nil
	}
	text, ok := s.open(sealed)
	var found session
	if !ok || json.Unmarshal(text, &found) != nil || time.Now().After(found.Ends) {
		return nil
	}
	return &found
}

// loggedOut reports whether a session was ended. Either argument may be nil.
func (s *session) loggedOut(state *access.State) bool {
	return s != nil && state != nil && state.LoggedOut(access.Session{User: s.User, Ends: s.Ends})
}

// logOut ends the session of a request, and returns when that is safe.
func (a *API) logOut(r *http.Request) *failure {
	s := a.sessions.read(r)
	switch {
	case s == nil:
		return nil
	case a.Broker == nil:
		return &failure{http.StatusServiceUnavailable, "no_leader", "this node has no leader"}
	}
	changes := a.Broker.Access().LogOut(access.Session{User: s.User, Ends: s.Ends}, time.Now())
	if err := a.Broker.ChangeAccessBy(access.Author{User: s.User.Name, From: clientOf(r).Peer}, changes...); err != nil {
		a.Logger.Warn("cannot log a logout", "user", s.User.Name, "error", err)
		return &failure{http.StatusServiceUnavailable, "unavailable", "the session could not be ended; try again"}
	}
	return nil
}

// cookie makes the one that holds a session; an empty session ends the one that there is.
func (s sessions) cookie(r *http.Request, of session) *http.Cookie {
	c := &http.Cookie{Name: cookieName(r), Path: s.path, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: clientOf(r).TLS != nil, MaxAge: -1}
	if of != (session{}) {
		text, _ := json.Marshal(of) // strings, a number and a time
		sealed := sessionCipher(s.secrets()[0]).Seal(nil, nil, text, nil)
		c.Value, c.MaxAge = base64.RawURLEncoding.EncodeToString(sealed), int(sessionLasts/time.Second)
	}
	return c
}

// serveSession begins a session or ends it.
func (a *API) serveSession(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	switch r.Method {
	case post:
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		asked := session{Name: r.PostFormValue("username"), Password: r.PostFormValue("password"), Ends: time.Now().Add(sessionLasts)}
		with, _ := credentials(r) // who has sent the form
		with.Name, with.Password, with.Bearer = asked.Name, asked.Password, false
		user, err := a.logIn(r, with, false)
		if answer := uncheckedLogin(err); answer != nil {
			reply(w, answer)
			return
		}
		if err != nil {
			reply(w, &failure{http.StatusUnauthorized, "not_authorized", "Login failed"})
			return
		}
		asked.User = user.Identity()
		cookie := a.sessions.cookie(r, asked)
		if len(cookie.String()) > maxCookie {
			reply(w, &failure{http.StatusBadRequest, "bad_request", "the user name and password are too long for a session cookie"})
			return
		}
		http.SetCookie(w, cookie)
		w.WriteHeader(http.StatusNoContent)
	case remove:
		if failed := a.logOut(r); failed != nil {
			reply(w, failed)
			return
		}
		http.SetCookie(w, a.sessions.cookie(r, session{}))
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Allow", "POST, DELETE")
		w.WriteHeader(http.StatusMethodNotAllowed)
	}
}

// askForLogin has browsers ask for name and password, but not for a page's own requests: the console has a form for that.
func askForLogin(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Requested-With") == "" {
		w.Header().Set("WWW-Authenticate", challenge)
	}
}
