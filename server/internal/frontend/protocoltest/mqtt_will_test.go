package protocoltest_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// tokens is a back end whose passwords are "token:" and the one topic that the user may write.
type tokens struct {
	lasts       time.Duration // 0 is for ever
	unavailable atomic.Bool
}

func (b *tokens) Authenticate(with access.Credentials) (access.Login, error) {
	topic, ok := strings.CutPrefix(with.Password, "token:")
	if !ok {
		return access.Login{}, errors.New("not a token")
	}
	login := access.Login{User: access.User{Name: with.Name}, Authority: writes(topic)}
	if b.lasts > 0 {
		login.Expires = time.Now().Add(b.lasts)
	}
	return login, nil
}

func (b *tokens) Resume(_, _, rights string) (access.Authority, error) {
	if b.unavailable.Load() {
		return nil, access.ErrUnavailable
	}
	return writes(rights), nil
}

// writes is an authority that permits one topic.
type writes string

func (writes) MayEnter(string) bool                                  { return true }
func (writes) Allows(string, access.Operation, access.Resource) bool { return true }
func (writes) Generation() uint64                                    { return 0 }
func (w writes) Save() string                                        { return string(w) }

func (w writes) AllowsTopic(_ string, _ access.Operation, _, key string) bool {
	return key == string(w)
}

func newTokenSite(t *testing.T, b *tokens) *timedSite {
	t.Parallel()
	s := newTimedSite(t)
	s.logins = []access.Step{{Name: "internal"}, {Name: "tokens", Backend: b}}
	s.stopFor(0)
	return s
}

// putUser adds a user who may do anything, and whose password is "secret".
func (s *timedSite) putUser(name string) {
	s.t.Helper()
	hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, "secret")
	s.check(err)
	s.check(s.broker.ChangeAccess(
		access.PutUser{User: access.User{Name: name, PasswordHash: hash}},
		access.SetPermission{Permission: access.Permission{User: name, VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}},
	))
}

func TestWillIsPublishedWithTheRightsOfItsToken(t *testing.T) {
	s := newTokenSite(t, &tokens{})
	s.resume("a", false, login("device", "token:delayed"), retainedWill("delayed", 60)).DisconnectWithWill()
	s.resume("b", false, login("guest", "token:other"), retainedWill("forbidden", 60)).DisconnectWithWill()
	s.crashFor(2*time.Minute,
		connectMQTT(t, s.address, mqtt.V311, "c", login("device", "token:crashed"), retainedWill("crashed", 0)),
		connectMQTT(t, s.address, mqtt.V311, "d", login("guest", "token:other"), retainedWill("forbidden", 0)),
	)
	s.has("[a b]", "[crashed delayed]")
}

func TestDelayedWillExpiresWithItsToken(t *testing.T) {
	s := newTokenSite(t, &tokens{lasts: 10 * time.Minute})
	s.resume("a", false, login("device", "token:early"), retainedWill("early", 60)).DisconnectWithWill()
	s.resume("b", false, login("device", "token:late"), retainedWill("late", 20*60)).DisconnectWithWill()
	s.stopFor(2 * time.Minute)
	s.crashFor(30*time.Minute, connectMQTT(t, s.address, mqtt.V5, "c", login("device", "token:crashed"), retainedWill("crashed", 0)))
	s.has("[a b]", "[crashed early]")
}

func TestTokenOfAWillExpiresByTheCorrectedClock(t *testing.T) {
	s := newTokenSite(t, &tokens{lasts: time.Hour})
	s.stopFor(8 * time.Hour)
	s.putUser("other") // the log gets a time from the wrong clock
	s.stopFor(-8 * time.Hour)
	s.resume("a", false, login("device", "token:state"), retainedWill("state", 60)).DisconnectWithWill()
	s.deleteAll("a") // makes its will due
	s.has("[]", "[state]")
}

func TestWillWaitsForItsLoginService(t *testing.T) {
	service := &tokens{}
	s := newTokenSite(t, service)
	service.unavailable.Store(true)
	s.crashFor(0, connectMQTT(t, s.address, mqtt.V5, "a", login("device", "token:state"), retainedWill("state", 0)))
	s.has("[]", "[]")
	service.unavailable.Store(false)
	s.stopFor(0)
	s.has("[]", "[state]")
}

func TestWillEndsWithItsBackend(t *testing.T) {
	s := newTokenSite(t, &tokens{})
	s.resume("a", false, login("guest", "token:state"), retainedWill("state", 60)).DisconnectWithWill()
	s.logins = nil
	s.stopFor(2 * time.Minute)
	s.has("[a]", "[]")
}

func TestWillDoesNotPassToANewUserOfItsName(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	for _, name := range []string{"changed", "replaced"} {
		s.putUser(name)
		s.resume(name, false, login(name, "secret"), retainedWill(name, 60)).DisconnectWithWill()
	}
	s.check(s.broker.ChangeAccess(access.DeleteUser{Name: "replaced"}))
	s.putUser("replaced")
	s.putUser("changed")
	s.crashFor(2 * time.Minute)
	s.has("[changed replaced]", "[changed]")
}

// Released versions stored only the name of a will's user, and the oldest ones no time either.
func TestWillsOfOlderVersionsArePublished(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.putUser("newer")
	for _, old := range []struct {
		id, user string
		time     []byte
	}{{"a", "guest", nil}, {"b", "guest", make([]byte, 8)}, {"c", "newer", nil}} {
		c := mqtt.Connect{Version: mqtt.V5, HasUser: true, User: []byte(old.user)}
		retainedWill(old.id, 0)(&c)
		record := slices.Concat(mqtt.AppendConnect(nil, &c), old.time)
		s.check(s.broker.VHost("/").StoreState(broker.StateChange{Key: schema.MQTTSession.Key(old.id), Value: record}))
	}
	s.stopFor(0)
	s.has("[]", "[a b]")
}

// The token outlasts the two idle seconds after which a connection is parked.
func TestParkedConnectionEndsWithItsTokenAndLeavesItsWill(t *testing.T) {
	s := newTokenSite(t, &tokens{lasts: 3 * time.Second})
	c := dial(t, s.address, mqtt.V5)
	c.Send(hello(c.Version, "a", login("device", "token:state"), retainedWill("state", 0)))
	c.ExpectClose(mqtt.Success, mqtt.MaximumConnectTime)
	s.stopFor(0)
	s.has("[]", "[state]")
}
