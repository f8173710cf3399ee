package bodies

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

const (
	maxSchemaFile = 32 << 20
	// A command sends its schemas in a URL, and the broker accepts 64 KiB of headers.
	maxPacked, maxUnpacked, maxPackedFiles = 48 << 10, 256 << 10, 64
)

// schemaExtensions are those of the files that are read in a folder.
var schemaExtensions = []string{".avsc", ".desc", ".pb", ".binpb", ".protoset"}

// listFiles replaces each folder with its schema files. It goes on after an error.
func listFiles(paths []string) (names []string, first error) {
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			names = append(names, path)
			continue
		}
		entries, err := os.ReadDir(path)
		first = cmp.Or(first, err)
		for _, entry := range entries {
			if name := entry.Name(); slices.Contains(schemaExtensions, filepath.Ext(name)) && name[0] != '.' {
				names = append(names, filepath.Join(path, name))
			}
		}
	}
	return names, first
}

// readFiles goes on after an error.
func readFiles(paths []string) (files []schemaFile, first error) {
	names, first := listFiles(paths)
	for _, name := range names {
		file, err := readFile(name)
		if err == nil {
			files = append(files, file)
		}
		first = cmp.Or(first, err)
	}
	return files, first
}

func readFile(name string) (schemaFile, error) {
	f, err := os.Open(name)
	if err != nil {
		return schemaFile{}, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxSchemaFile+1))
	if err != nil || len(data) > maxSchemaFile {
		return schemaFile{}, cmp.Or(err, fmt.Errorf("%s is larger than %d MiB", name, maxSchemaFile>>20))
	}
	return newSchemaFile(name, data)
}

// pack encodes files for [UnpackSchemas].
func pack(files []schemaFile) (string, error) {
	var plain []byte
	for _, f := range files {
		plain = append(binary.AppendVarint(plain, int64(len(f.data))), f.data...)
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression) // the level is valid, and a buffer takes every write
	_, _ = w.Write(plain)
	_ = w.Close()
	text := base64.RawURLEncoding.EncodeToString(packed.Bytes())
	if len(text) > maxPacked || len(plain) > maxUnpacked || len(files) > maxPackedFiles {
		return "", errors.New("--schema: the files are too large to send; give them to the broker with 'millrace serve --schema', and use --decode-as")
	}
	return text, nil
}

// UnpackSchemas parses the schemas that a remote caller has sent: see [Options.Remote]. It opens no file.
func UnpackSchemas(text string) (*Schemas, error) {
	var plain bytes.Buffer
	packed, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = new(inflater).undo("gzip", packed, &plain, maxUnpacked)
	}
	var files []schemaFile
	for rest := plain.Bytes(); len(rest) > 0 && err == nil && len(files) <= maxPackedFiles; {
		f := schemaFile{name: "a schema of the request"}
		f.data, rest, err = avroBytes(rest)
		files = append(files, f)
	}
	if err != nil || len(files) > maxPackedFiles {
		return nil, errors.New("the schemas of the request are malformed or too large")
	}
	return parseSchemas(files, maxExpanded)
}

// Library holds a broker's schemas, and reads them again when their files have changed. It is safe for concurrent use.
type Library struct {
	Paths []string // files and folders

	mu      sync.Mutex
	version string // the names, sizes and times of the files
	schemas *Schemas
}

// Schemas skips the files that it cannot use, so that one of them does not hide all bodies. It returns the first such file's error once
// after each change. A nil Library has no schemas.
func (l *Library) Schemas() (*Schemas, error) {
	if l == nil {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var version strings.Builder
	names, _ := listFiles(l.Paths) // readFiles reports it
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			fmt.Fprintln(&version, name, info.Size(), info.Mode(), info.ModTime().UnixNano())
		}
	}
	if l.schemas != nil && l.version == version.String() {
		return l.schemas, nil
	}
	files, unread := readFiles(l.Paths)
	schemas, err := parseSchemas(files, math.MaxInt)
	if err = cmp.Or(unread, err); err != nil {
		schemas.fault = "; the broker cannot use one of its schema files" // users must not learn its paths
	}
	l.schemas, l.version = schemas, version.String()
	return schemas, err
}
