package access_test

import (
	"errors"
	"math"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func serviceUser(name string) access.Identity { return access.Identity{Name: name, Backend: "service"} }

func wantFirstLogin(t *testing.T, c *access.Control, name string, want int64) {
	t.Helper()
	if got := access.NewCache(c, access.Subject{User: name, Backend: "service"}).Grants().Since(access.Queue("q")); got != want {
		t.Errorf("the history of %s begins at %d, want %d", name, got, want)
	}
}

func TestAFirstLoginCountsUntilItCanBeLogged(t *testing.T) {
	c, full := access.New(access.Config{}), errors.New("the disk is full")
	wantFirstLogin(t, c, "ann", math.MaxInt64)
	c.NoteLogin(serviceUser("ann"), 10)
	if err := c.LogLogins(func(...access.Change) error { return full }); err != full {
		t.Fatal(err)
	}
	if isNew, toLog := c.NoteLogin(serviceUser("ann"), 20); isNew || !toLog {
		t.Errorf("after a failure: new %v, to log %v", isNew, toLog)
	}
	wantFirstLogin(t, c, "ann", 10)
	if err := c.LogLogins(c.Apply); err != nil {
		t.Fatal(err)
	}
	next := c.With(access.Config{})
	if isNew, toLog := next.NoteLogin(serviceUser("ann"), 30); isNew || toLog {
		t.Errorf("once it is logged: new %v, to log %v", isNew, toLog)
	}
	wantFirstLogin(t, next, "ann", 10)
}

func TestTheUsersWhoHaveBeenAwayLongestAreForgotten(t *testing.T) {
	const day, remembered = 24 * 60 * 60 * 1000, 10_000
	c := access.New(access.Config{})
	logIn := func(at int64, names ...string) {
		for _, name := range names {
			c.NoteLogin(serviceUser(name), at)
		}
		if err := c.LogLogins(c.Apply); err != nil {
			t.Fatal(err)
		}
	}
	logIn(1, "regular")
	logIn(2, "gone")
	logIn(2*day, "regular")
	crowd := make([]string, remembered-1)
	for i := range crowd {
		crowd[i] = strconv.Itoa(i)
	}
	logIn(3*day, crowd...)
	wantFirstLogin(t, c, "regular", 1)
	wantFirstLogin(t, c, "0", 3*day)
	wantFirstLogin(t, c, "gone", math.MaxInt64)
}
