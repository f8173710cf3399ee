package backup

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/pacetest"
)

func FuzzReceiveFiles(f *testing.F) {
	for _, name := range []string{"log/1.seg", "index/MANIFEST", "log/../../outside", "/log/x", "log/a/b", "member", "log/."} {
		f.Add(name, byte(tar.TypeReg), 0)
	}
	f.Add("log/link", byte(tar.TypeSymlink), 0)
	f.Add("log/cut", byte(tar.TypeReg), 1534)
	f.Fuzz(func(t *testing.T, name string, kind byte, cut int) {
		const content = "content"
		var stream bytes.Buffer
		files := tar.NewWriter(&stream)
		if files.WriteHeader(&tar.Header{Name: name, Typeflag: kind, Size: int64(len(content)), Linkname: "elsewhere"}) != nil {
			return
		}
		_, _ = files.Write([]byte(content)) // some kinds have no content
		_ = files.Close()
		stream.Truncate(stream.Len() - min(max(cut, 0), stream.Len()))

		root := t.TempDir()
		failure := ReceiveFiles(&stream, filepath.Join(root, "copy"))
		err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			got, err := os.ReadFile(filepath.Join(root, path))
			if dir := filepath.Dir(path); dir != "copy/log" && dir != "copy/index" || failure == nil && string(got) != content {
				t.Errorf("%s has %q after the error %v", path, got, failure)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

func TestFilesAreSentAndReceivedInSmallSteps(t *testing.T) {
	const size = 2 << 20
	dir := t.TempDir()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.Mkdir(filepath.Join(dir, "log"), 0o750))
	check(os.WriteFile(filepath.Join(dir, "log", "1.seg"), make([]byte, size), 0o600))
	var stream bytes.Buffer
	pacetest.WantSteps(t, dir, size, func() { check(SendFiles(&stream, dir, func() {})) })
	pacetest.WantSteps(t, dir, size, func() { check(ReceiveFiles(&stream, t.TempDir())) })
}
