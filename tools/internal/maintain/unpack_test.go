package maintain

import (
	"archive/tar"
	"bytes"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/terminal"
)

const oneFileManifest = `{"format":1,"files":[{"name":"log/a","bytes":9,"crc32c":"e3069283"}]}`

// tarWith makes an archive from pairs of a name and its contents.
func tarWith(pairs ...string) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for pair := range slices.Chunk(pairs, 2) {
		_ = w.WriteHeader(&tar.Header{Name: pair[0], Size: int64(len(pair[1]))})
		_, _ = io.WriteString(w, pair[1])
	}
	_ = w.Close()
	return out.Bytes()
}

func unpackBytes(t *testing.T, archive []byte) error {
	dir := t.TempDir()
	_, err := unpacker{"backup", filepath.Join(dir, "data"), &terminal.Progress{}}.archive(t.Context(), bytes.NewReader(archive))
	if all, _ := filepath.Glob(filepath.Join(dir, "*")); len(all) > 1 || len(all) == 1 && filepath.Base(all[0]) != "data" {
		t.Errorf("files were written outside the folder: %q", all)
	}
	return err
}

func TestABadArchiveIsRefusedWithItsCause(t *testing.T) {
	sound := tarWith("log/a", "123456789", manifestName, oneFileManifest)
	if err := unpackBytes(t, sound); err != nil {
		t.Fatal(err)
	}
	for want, archive := range map[string][]byte{
		"is not a backup":        []byte("hello"),
		"is cut short":           sound[:515],
		"has no " + manifestName: sound[:1024],
		"its checksum is":        tarWith("log/a", "123456780", manifestName, oneFileManifest),
		`lacks "log/a"`:          tarWith(manifestName, oneFileManifest),
		"has no log":             tarWith(manifestName, `{"format":1}`),
		"does not belong":        tarWith("log/../../a", ""),
	} {
		if err := unpackBytes(t, archive); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(tarWith("log/a", "123456789", manifestName, oneFileManifest))
	f.Fuzz(func(t *testing.T, archive []byte) { _ = unpackBytes(t, archive) })
}
