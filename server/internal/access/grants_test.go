package access_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestHistoryBeginsAtTheGrant(t *testing.T) {
	control := build(t, vhost("/"), user("ann"))
	at := func(now int64, changes ...access.Change) {
		control.State().WithEarlier(changes, now)
		apply(t, control, changes...)
	}
	at(10, permit("ann", "/", "", "", "^(a|b)$"), permitTopic("ann", "/", "x", "", "^news"))
	at(20, permit("ann", "/", "", "", "^a$"))
	at(30, permit("ann", "/", "", "", ".*"))
	at(40, permit("ann", "/", ".*", ".*", ".*"), access.ClearTopicPermissions{User: "ann", VHost: "/"})

	var decoded []access.Change
	for c := range control.State().Changes() {
		c, err := access.Decode(access.Encode(c))
		if err != nil {
			t.Fatal(err)
		}
		decoded = append(decoded, c)
	}
	copied := access.Diff(&access.State{}, control.State())
	for name, control := range map[string]*access.Control{"original": control, "snapshot": build(t, decoded...), "copy": build(t, copied...)} {
		g := access.NewCache(control, access.Subject{User: "ann", VHost: "/"}).Grants()
		got := []int64{g.Since(access.Queue("a")), g.Since(access.Queue("b")), g.Since(access.Exchange("c")), g.TopicSince("x", "news"), g.TopicSince("x", "pay")}
		if want := []int64{10, 30, 30, 0, 40}; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}

	for i := range int64(100) {
		at(100+i, permit("ann", "/", "", "", fmt.Sprintf("^(a|%d)$", i)))
	}
	if since := access.NewCache(control, access.Subject{User: "ann", VHost: "/"}).Grants().Since(access.Queue("a")); since != 184 {
		t.Errorf("after many changes the history begins at %d, want the oldest one that is kept", since)
	}
}

func TestLogoutsAreBoundedAndStayInForce(t *testing.T) {
	control, now := build(t), time.Unix(1_800_000_000, 0)
	session := func(name string, n int) access.Session {
		return access.Session{User: access.Identity{Name: name}, Ends: now.Add(time.Hour + time.Duration(n))}
	}
	notes := func() int { return len(slices.Collect(control.State().Changes())) }
	const logouts = 200
	for n := range logouts {
		apply(t, control, control.State().LogOut(session("ann", n), now)...)
	}
	for n := range logouts + 1 {
		if s := control.State(); s.LoggedOut(session("ann", n)) != (n < logouts) || s.LoggedOut(session("bob", n)) {
			t.Fatalf("session %d: ann's has ended: %v; bob's: %v", n, s.LoggedOut(session("ann", n)), s.LoggedOut(session("bob", n)))
		}
	}
	if notes() > 65 {
		t.Errorf("%d notes for one user", notes())
	}
	now = now.Add(2 * time.Hour)
	apply(t, control, control.State().LogOut(session("bob", 0), now)...)
	if notes() != 1 {
		t.Errorf("%d notes after all but one have expired", notes())
	}
}
