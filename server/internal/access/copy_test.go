package access_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestDiffTurnsAnyStateIntoAnyOther(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		from, to := after(t, new(access.State), drawLog(t)...), new(access.State)
		if rapid.Bool().Draw(t, "related") {
			to = from
		}
		to = after(t, after(t, to, drawLog(t)...), access.NoteDirectory{Revision: access.Revision{Cluster: "c", Record: 5}}).In(1)
		got, err := from.ValidWith(access.Diff(from, to)...)
		if err != nil || dump(got) != dump(to) {
			t.Fatalf("error %v; got\n%q, want\n%q", err, dump(got), dump(to))
		}
		if rest := access.Diff(got, to); len(rest) > 0 {
			t.Fatalf("equal states differ by %v", rest)
		}
	})
}

func TestDiffDeletesWhatANameNoLongerStandsFor(t *testing.T) {
	state := func(id uint32) *access.State {
		s, err := new(access.State).With(
			access.PutVHost{VHost: access.VHost{Name: "v", ID: id}}, access.PutUser{User: access.User{Name: "ann", ID: uint64(id), Hashing: access.SHA256}},
			permit("ann", "v", ".*", ".*", ".*"))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	var ops []string
	for _, c := range access.Diff(state(1), state(2)) {
		ops = append(ops, c.Op())
	}
	if want := []string{"vhost.delete", "user.delete", "vhost.create", "user.put", "permission.set"}; !slices.Equal(ops, want) {
		t.Errorf("got %v, want %v", ops, want)
	}
}
