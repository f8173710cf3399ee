package maintain

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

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
	dir, files := t.TempDir(), tarFiles(bytes.NewReader(archive))
	if isZip(bytes.NewReader(archive)) {
		files = zipFiles(bytes.NewReader(archive), int64(len(archive)))
	}
	m, err := unpacker{"backup", filepath.Join(dir, "data"), &terminal.Progress{}}.archive(t.Context(), files)
	if all, _ := filepath.Glob(filepath.Join(dir, "*")); len(all) > 1 || len(all) == 1 && filepath.Base(all[0]) != "data" {
		t.Errorf("files were written outside the folder: %q", all)
	}
	if got := filesBelow(filepath.Join(dir, "data")); err == nil && strings.Contains(" "+got, " "+looseFolder+"/") {
		t.Errorf("files that the manifest lacks were kept: %q", got)
	}
	for _, want := range m.Files {
		if err == nil {
			err = unpacker{filepath.Join(dir, "data"), "", &terminal.Progress{}}.file(t.Context(), want)
		}
	}
	return err
}

func zipWith(pairs ...string) []byte {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for pair := range slices.Chunk(pairs, 2) {
		file, _ := w.Create(pair[0])
		_, _ = io.WriteString(file, pair[1])
	}
	_ = w.Close()
	return out.Bytes()
}

// tarAfter makes an archive that has a file, then these entries, and then a manifest that also lists the file log/b.
func tarAfter(entries ...tar.Header) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, header := range entries {
		_ = w.WriteHeader(&header)
	}
	_ = w.Flush()
	both := strings.Replace(oneFileManifest, "[", `[{"name":"log/b","bytes":9,"crc32c":"e3069283"},`, 1)
	return slices.Concat(tarWith("log/a", "123456789")[:1024], out.Bytes(), tarWith(manifestName, both))
}

func TestOrdinaryArchivesAreRestored(t *testing.T) {
	const a = "123456789"
	below := func(folder string) []string {
		return []string{folder + "log/a", a, folder + manifestName, oneFileManifest}
	}
	compressed := func(wrap func(io.Writer) (io.WriteCloser, error)) []byte {
		var out bytes.Buffer
		w, _ := wrap(&out)
		_, _ = w.Write(tarWith(below("friday/")...))
		_ = w.Close()
		return append(out.Bytes(), make([]byte, 512)...) // BSD's tar pads its standard output
	}
	// Go has no compressor for this format.
	bzipped, _ := base64.StdEncoding.DecodeString("QlpoOTFBWSZTWdNi37cAAKvfgs6AUAf/8AAEAAp7v94qAEAECDAAusxETQADQaA0NNAGgBqpsGkeo1NBiA8oNGgyH6oJJQEPSaA0" +
		"wTQDQNGmmtrzn/KzNOySX6MEI1TzDgf3aBxGIQwDj2ECDBClAYLh+LDPUYrnWoRgUBCFimQBA2u8gkJ7mfmEjHXPfoup4gg6ha54" +
		"BnCYmzROtluYPC5KF4jh1kMu1EC6BbbFFkofB7d5LEITzOJtaPFP4gwykPrg54REF0ME01iQYi7kinChIabFv24=")
	for name, archive := range map[string][]byte{
		"macOS":            tarWith(append(below("./"), "._.", "x", "./._log", "x", "./log/._a", "x", "./._"+manifestName, "x", "./.DS_Store", "x")...),
		"a leading folder": tarWith(below("srv/log/friday/")...),
		"absolute names":   tarWith(below("/srv/friday/")...),
		"a parent's names": tarWith(below("../friday/")...),
		"long names":       tarWith(below(strings.Repeat("sauvegardé/", 30))...),
		"updated":          tarWith(append([]string{"log/a", "older", "README", "x"}, below("")...)...),
		"links and pax": tarAfter(
			tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": "x"}},
			tar.Header{Typeflag: tar.TypeSymlink, Name: "latest", Linkname: "/"},
			tar.Header{Typeflag: tar.TypeLink, Name: "log/b", Linkname: "./log/a"}),
		"gzip":             compressed(func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }),
		"zstd":             compressed(func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) }),
		"xz":               compressed(func(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) }),
		"bzip2":            bzipped,
		"Finder's zip":     zipWith(append(below("friday/"), "friday/log/", "", "__MACOSX/friday/log/._a", "x")...),
		"PowerShell's zip": zipWith(`friday\log\a`, a, `friday\`+manifestName, oneFileManifest),
	} {
		if err := unpackBytes(t, archive); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestABadArchiveIsRefusedWithItsCause(t *testing.T) {
	sound := tarWith("log/a", "123456789", manifestName, oneFileManifest)
	if err := unpackBytes(t, sound); err != nil {
		t.Fatal(err)
	}
	for want, archive := range map[string][]byte{
		"is not a backup":               []byte("hello"),
		"is cut short":                  sound[:515],
		"has no " + manifestName:        sound[:1024],
		"its checksum is":               tarWith("log/a", "123456780", manifestName, oneFileManifest),
		`lacks "log/a"`:                 tarWith(manifestName, oneFileManifest),
		"has no log":                    tarWith(manifestName, `{"format":1}`),
		"does not belong":               tarWith("log/../../a", "", manifestName, `{"format":1,"files":[{"name":"a"}]}`),
		"has several backups":           tarWith("a/"+manifestName, oneFileManifest, "b/"+manifestName, oneFileManifest),
		"has a continuous backup":       tarWith("5f0c/0/bases/01", ""),
		"it is cut short":               zipWith("log/a", "123456789")[:60],
		"backup is compressed with LZ4": []byte("\x04\x22\x4d\x18"),
		"backup is damaged":             []byte("\x1f\x8bnot deflated"),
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
