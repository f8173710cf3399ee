package backupstream

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

func streamOf(t testing.TB, name string) []byte {
	var out bytes.Buffer
	w := NewWriter(&out)
	if err := errors.Join(w.Add(File{strings.NewReader("content"), name, 7}), w.Finish(Summary{})); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func read(t *testing.T, stream []byte) error {
	_, err := Read(bytes.NewReader(stream), func(f File) error {
		if !filepath.IsLocal(f.Name) {
			t.Errorf("got the file %q", f.Name)
		}
		_, err := io.Copy(io.Discard, f)
		return err
	})
	return err
}

func TestOnlyAnIntactStreamIsABackup(t *testing.T) {
	whole := streamOf(t, "groups/2/log/1.seg")
	if err := read(t, whole); err != nil {
		t.Fatal(err)
	}
	bad := [][]byte{bytes.Replace(whole, []byte("content"), []byte("context"), 1), streamOf(t, "log/../../x"), streamOf(t, "member")}
	for size := 0; size <= bytes.LastIndexByte(whole, '}'); size += 4 {
		bad = append(bad, whole[:size])
	}
	for i, stream := range bad {
		if err := read(t, stream); !errors.Is(err, ErrBroken) {
			t.Errorf("stream %d of %d bytes: %v", i, len(stream), err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(streamOf(f, "index/MANIFEST-000001"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		if err := read(t, stream); err != nil && !errors.Is(err, ErrBroken) {
			t.Error(err)
		}
	})
}
