package access_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// others is a back end with users of its own: their passwords are their names.
type others []string

func (o others) Authenticate(with access.Credentials) (access.Login, error) {
	for _, name := range o {
		if name == with.Password {
			return access.Login{User: access.User{Name: name, Tags: []string{"elsewhere"}}, Authority: &authority{}}, nil
		}
	}
	return access.Login{}, errors.New("unknown here")
}

// authority permits what begins with a letter, and counts what it is asked.
type authority struct {
	letter     string
	asked      int
	generation uint64
}

func (a *authority) allows(name string) bool { a.asked++; return strings.HasPrefix(name, a.letter) }

func (a *authority) MayEnter(vhost string) bool { return a.allows(vhost) }
func (a *authority) Generation() uint64         { return a.generation }

func (a *authority) Allows(_ string, _ access.Operation, r access.Resource) bool {
	return a.allows(r.Name)
}

func (a *authority) AllowsTopic(_ string, _ access.Operation, _, key string) bool {
	return a.allows(key)
}

func TestBackendsAreTriedInTurn(t *testing.T) {
	long := strings.Repeat("n", 256)
	first, second := others{"ann", "guest"}, others{"ann", "bob", "guest", long, ""}
	for _, test := range []struct {
		name     string
		steps    []access.Step
		with     access.Credentials
		user     string
		foreign  bool
		tags     string
		refusals string
	}{
		{"our own first", []access.Step{{Name: "internal"}, {Name: "first", Backend: first}}, access.Credentials{Name: "ann", Password: "ann"}, "ann", false, "ours", ""},
		{"the other first", []access.Step{{Name: "first", Backend: first}, {Name: "internal"}}, access.Credentials{Name: "ann", Password: "ann"}, "ann", true, "elsewhere", ""},
		{"the last", []access.Step{{Name: "internal"}, {Name: "first", Backend: first}, {Name: "second", Backend: second}}, access.Credentials{Password: "bob"}, "bob", true, "elsewhere", ""},
		{"nobody", []access.Step{{Name: "internal"}, {Name: "first", Backend: first}}, access.Credentials{Name: "ann", Password: "x"}, "", false, "", `login of "ann": internal: wrong password; first: unknown here`},
		{"only the other", []access.Step{{Name: "first", Backend: first}}, access.Credentials{Name: "eve", Password: "eve"}, "", false, "", `login of "eve": unknown here`},
		{"our own permissions", []access.Step{{Name: "first:internal", Backend: first, OwnPermissions: true}}, access.Credentials{Password: "ann"}, "ann", false, "ours", ""},
		{"nobody's permissions", []access.Step{{Name: "second:internal", Backend: second, OwnPermissions: true}}, access.Credentials{Name: "bob", Password: "bob"}, "", false, "", `login of "bob": no such user`},
		{"a token", []access.Step{{Name: "internal"}, {Name: "first", Backend: first}}, access.Credentials{Password: "ann", Bearer: true}, "ann", true, "elsewhere", ""},
		{"from afar", []access.Step{{Name: "first", Backend: first}}, access.Credentials{Name: "x", Password: "guest"}, "", false, "", `login of "x": ` + access.ErrLoopbackOnly.Error()},
		{"a long name", []access.Step{{Name: "second", Backend: second}}, access.Credentials{Name: "x", Password: long}, "", false, "", `login of "x": the user's name is longer than 255 bytes`},
		{"no name", []access.Step{{Name: "second", Backend: second}}, access.Credentials{}, "", false, "", `login of "": the user has no name`},
	} {
		t.Run(test.name, func(t *testing.T) {
			control := access.New(access.Config{LoopbackUsers: []string{"guest"}, Steps: test.steps})
			hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, "ann")
			if err != nil {
				t.Fatal(err)
			}
			apply(t, control, access.PutUser{User: access.User{Name: "ann", PasswordHash: hash, Tags: []string{"ours"}}})
			login, err := control.Authenticate(test.with, false)
			if test.refusals != "" {
				if err == nil || err.Error() != test.refusals {
					t.Errorf("%v, want %s", err, test.refusals)
				}
				return
			}
			if err != nil || login.Name != test.user || (login.Authority != nil) != test.foreign || !login.Has(test.tags) {
				t.Errorf("%+v, %v; want %s, foreign: %v, tagged %s", login, err, test.user, test.foreign, test.tags)
			}
		})
	}
}

func TestAnotherAuthorityIsAskedOnceForEachOfItsGenerations(t *testing.T) {
	control := build(t, vhost("/"), user("ann"), permit("ann", "/", "", "", "")) // of the same name, and may do nothing
	a := &authority{letter: "a"}
	login := access.Login{User: access.User{Name: "ann"}, Authority: a}
	cache := access.NewCache(control, login.In("/"))
	ask := func(want string) {
		t.Helper()
		wantRefusal(t, cache.Check(access.Write, access.Exchange("a")), refusal.Forbidden, want)
		wantRefusal(t, cache.CheckTopic(access.Write, "a", "a.b"), refusal.Forbidden, strings.Replace(want, "exchange", "topic 'a.b' in exchange", 1))
	}
	for range 3 {
		ask("")
	}
	if a.asked != 2 || !cache.Remembers(access.Write, access.KindExchange, []byte("a")) {
		t.Errorf("asked %d times, want once for the exchange and once for the topic", a.asked)
	}
	a.letter = "b"
	ask("") // as of the same generation
	a.generation++
	ask("write access to exchange 'a' in vhost '/' refused for user 'ann'")
	a.letter = "a"
	before := cache.Generation()
	apply(t, control, user("bob"))
	if cache.Generation() <= before {
		t.Error("a new state is no new generation")
	}
	if err := cache.CheckAny(access.Exchange("")); err != nil { // it is called amq.default there
		t.Error(err)
	}
	if !cache.RestrictsAnyTopics() || !cache.RestrictsTopics("a") {
		t.Error("another authority must be asked about topics")
	}
	if login.MayEnter(control.State(), "/") || !login.MayEnter(control.State(), "a") {
		t.Error("virtual hosts are the state's to open, not the authority's")
	}
}
