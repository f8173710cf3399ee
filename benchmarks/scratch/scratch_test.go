package scratch

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func inside(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// abandon makes a folder as a process leaves it that was killed.
func abandon(t *testing.T, parent string) *Folder {
	t.Helper()
	f, err := Make(parent, Bench)
	if err != nil {
		t.Fatal(err)
	}
	f.owner.Close()
	f.Lease.Close()
	return f
}

func TestOnlyWhatIsOursAndNobodysIsCleared(t *testing.T) {
	parent := t.TempDir()
	used, err := Make(parent, Limit)
	if err != nil {
		t.Fatal(err)
	}
	stay := []string{filepath.Base(used.Path)}
	keep := func(name string, content map[string]string) {
		t.Helper()
		stay = append(stay, name)
		if err := os.Mkdir(filepath.Join(parent, name), 0o700); err != nil {
			t.Fatal(err)
		}
		for file, text := range content {
			if err := os.WriteFile(filepath.Join(parent, name, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	keep("millrace-bench-1", nil)                                       // a user's folder with a matching name
	keep("millrace-bench-2", map[string]string{ownerName: "mine"})      // the same
	keep("millrace-bench-results", map[string]string{ownerName: claim}) // a renamed copy
	keep("my-millrace-bench-3", map[string]string{ownerName: claim})    // the same
	elsewhere := abandon(t, t.TempDir())                                // behind a link, it is in no folder of ours
	if err := os.Symlink(elsewhere.Path, filepath.Join(parent, "millrace-bench-4")); err != nil {
		t.Fatal(err)
	}
	stay = append(stay, "millrace-bench-4")

	killed := abandon(t, parent)
	if err := os.WriteFile(filepath.Join(killed.Path, "log"), make([]byte, 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	Clear(parent)
	slices.Sort(stay)
	if left := inside(t, parent); !slices.Equal(left, stay) {
		t.Errorf("left: %v, want %v", left, stay)
	}
	if len(inside(t, elsewhere.Path)) == 0 {
		t.Error("it was cleared through a link")
	}
	if err := used.Remove(); err != nil {
		t.Error(err)
	}
	if slices.Contains(inside(t, parent), filepath.Base(used.Path)) {
		t.Error("a folder that was removed is there")
	}
}

// A broker whose generator was killed is given the time to stop.
func TestFoldersStayWhileABrokerHasALease(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a process")
	}
	parent := t.TempDir()
	f, err := Make(parent, Bench)
	if err != nil {
		t.Fatal(err)
	}
	broker := exec.Command("sh", "-c", `sleep 0.3; [ -e lease ] && echo there >../seen`)
	broker.Dir, broker.ExtraFiles = f.Path, []*os.File{f.Lease}
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	f.owner.Close()
	f.Lease.Close()
	Clear(parent)
	if left := inside(t, parent); !slices.Equal(left, []string{"seen"}) {
		t.Errorf("left: %v", left)
	}
	if err := broker.Wait(); err != nil {
		t.Error(err)
	}
}

func TestNoFolderWithoutAPlace(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	Clear(missing)
	if _, err := Make(missing, Bench); err == nil {
		t.Error("no error")
	}
}
