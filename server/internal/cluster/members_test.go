package cluster

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/group"
)

func TestSeatIsReplacedOneChangeAtATime(t *testing.T) {
	m := membership{Level: featureLevel, Members: []member{{1, "a", true}, {2, "b", true}, {3, "c", true}, {4, "c", false}}}
	fine := condition{up: true, caughtUp: true, level: featureLevel}
	conditions := map[memberID]condition{1: fine, 2: fine, 4: {up: true}}
	play := func(want ...change) {
		t.Helper()
		var got []change
		for range 5 {
			if c, ok := m.nextChange([]member{{ID: 5, Name: "c"}}, func(id memberID) condition { return conditions[id] }); ok {
				got, m = append(got, c), m.with(c)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("changes %+v, want %+v", got, want)
		}
	}
	play() // the seat's learner still answers
	delete(conditions, 4)
	play(change{Op: opRemove, ID: 4, Name: "c"}, change{Op: opAdd, ID: 5, Name: "c"})
	added := m
	conditions[3] = fine
	play(change{Op: opRemove, ID: 5, Name: "c"}) // the seat's voter is back
	m, conditions[3], conditions[5] = added, condition{}, fine
	play(change{Op: opRemove, ID: 3, Name: "c"}, change{Op: opPromote, ID: 5, Name: "c"})
}

func longestState() *memberState {
	s := &memberState{Cluster: newID().String(), ID: newID(), Origin: 1, Term: 7}
	for i := range uint64(2 * maxRecent) {
		c := change{Index: 1<<60 + i, Op: opPromote, ID: newID(), Name: strings.Repeat("n", 253)}
		if i < 9 {
			c.Op = opAdd
		}
		s.Membership = s.Membership.with(c)
	}
	return s
}

func TestDamageToOneSlotLosesNoVote(t *testing.T) {
	f, want := folder{path: t.TempDir()}, longestState()
	for _, at := range []int64{0, 5, 100, slotSize, slotSize + 100, 100} { // each load repairs the slot
		want.Vote = newID()
		if err := f.save(want); err != nil {
			t.Fatal(err)
		}
		for _, at := range []int64{at, (at + slotSize) % (2 * slotSize)} {
			data, err := os.ReadFile(f.join(memberName))
			if err != nil {
				t.Fatal(err)
			}
			data[at] ^= 0x10
			if err := os.WriteFile(f.join(memberName), data, 0o640); err != nil {
				t.Fatal(err)
			}
			if got, err := f.load(); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("after damage at %d: %v", at, err)
			}
		}
	}
}

// TestInstallContinuesAfterACrash starts from each state that a crash can leave.
func TestInstallContinuesAfterACrash(t *testing.T) {
	for name, files := range map[string]string{
		"nothing done":    "log/1.seg=old log/3.seg=old index/i=old log/incoming/3.seg=new log/incoming/5.seg=new index.incoming/j=new",
		"some log gone":   "log/3.seg=old index/i=old log/incoming/3.seg=new log/incoming/5.seg=new index.incoming/j=new",
		"old index gone":  "log/incoming/3.seg=new log/incoming/5.seg=new index.incoming/j=new",
		"new index there": "log/incoming/3.seg=new log/incoming/5.seg=new index/j=new",
		"some log there":  "log/3.seg=new log/incoming/5.seg=new index/j=new",
		"all there":       "log/3.seg=new log/5.seg=new index/j=new",
	} {
		f, s := folder{path: t.TempDir()}, &memberState{ID: 1, Origin: 1, Installing: true}
		for file := range strings.FieldsSeq(files) {
			path, text, _ := strings.Cut(file, "=")
			if err := os.MkdirAll(f.join(path, ".."), 0o750); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(f.join(path), []byte(text), 0o640); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.install(s); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var got []string
		for _, dir := range []string{logDir, indexDir} {
			entries, _ := os.ReadDir(f.join(dir)) // a failure shows in the comparison
			for _, entry := range entries {
				text, _ := os.ReadFile(f.join(dir, entry.Name()))
				got = append(got, entry.Name()+"="+string(text))
			}
		}
		if saved, err := f.load(); err != nil || saved.Installing || strings.Join(got, " ") != "3.seg=new 5.seg=new j=new" {
			t.Errorf("%s: files %q, member file %+v, %v", name, got, saved, err)
		}
	}
}

func TestCopyNamesOnlyFilesOfADataFolder(t *testing.T) {
	for _, name := range []string{"member", "log/", "log/..", "log/../member", "/log/x", "index/a/b", "other/x"} {
		if path, err := (folder{path: "data"}).incomingPath(name); err == nil {
			t.Errorf("%q would be written to %s", name, path)
		}
	}
}

func TestStoredLevelRisesToTheBaseWhileAMemberIsAbsent(t *testing.T) {
	m := membership{Level: 1, Members: []member{{1, "a", true}, {2, "b", true}, {3, "c", true}}}
	newer := condition{up: true, caughtUp: true, level: group.BaseLevel + 1}
	conditions := map[memberID]condition{1: newer, 2: newer}
	c, ok := m.nextChange(nil, func(id memberID) condition { return conditions[id] })
	if want := (change{Op: opLevel, Level: group.BaseLevel}); !ok || c != want {
		t.Errorf("the change is %+v, want %+v", c, want)
	}
}
