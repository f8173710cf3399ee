package bucket

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestLeftoversOfACrashAreHiddenAndRemoved(t *testing.T) {
	t.Chdir(t.TempDir())
	b, old := open(t, ".", Config{}), time.Now().Add(-2*abandonedAfter)
	for _, name := range []string{scratchPrefix + "crashed", scratchPrefix + "writing", "object"} {
		must(t, os.WriteFile(name, nil, 0o600))
	}
	must(t, os.Chtimes(scratchPrefix+"crashed", old, old))
	must(t, os.Chtimes("object", old, old))
	wantNames(t, b, "", "", "object")

	must(t, Check(t.Context(), b)) // it must leave no file either
	must(t, b.Put(t.Context(), "a/b/c", nil))
	must(t, b.Delete(t.Context(), "a/b/c"))
	if left, _ := filepath.Glob("*"); !slices.Equal(left, []string{scratchPrefix + "writing", "object"}) {
		t.Errorf("the folder has %q", left)
	}
}

func TestAFileIsNotAnEmptyFolder(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	b := open(t, file, Config{})
	wantError(t, Check(t.Context(), b), "not a directory")
	_, err := names(t.Context(), b, "", "")
	wantError(t, err, "not a directory")
}
