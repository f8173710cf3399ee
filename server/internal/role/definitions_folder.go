package role

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// load reads a definitions file, or the files of a folder in the order of their names. It skips subfolders and hidden files, which
// Kubernetes adds to a mounted ConfigMap, and files that are clearly not JSON.
func (r *fileVersion) load(path string, logger *slog.Logger) (err error) {
	if info, statErr := os.Stat(path); statErr != nil || !info.IsDir() {
		r.Text, err = os.ReadFile(path)
		return err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	r.Files = []definitionsText{}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		name := filepath.Join(path, entry.Name())
		info, err := os.Stat(name) // follows links
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if filepath.Ext(name) != ".json" && !bytes.HasPrefix(bytes.TrimSpace(textfile.Decode(text)), []byte("{")) {
			logger.Warn("definitions: skipped a file that is not JSON in UTF-8", "file", name)
			continue
		}
		r.Files = append(r.Files, definitionsText{entry.Name(), text})
	}
	if len(r.Files) == 0 {
		return fmt.Errorf("the folder %s has no JSON files; add some, or remove the setting", path)
	}
	return nil
}

// definitionsText is one file of a folder of definitions.
type definitionsText struct {
	Name string `json:"name"`
	Text []byte `json:"text"`
}

// decode parses the file, or parses and merges the files of the folder.
func (r *fileVersion) decode() (*definitions.Definitions, error) {
	if r.Files == nil {
		return definitions.Parse(r.Name, r.Text)
	}
	all, errs := make([]*definitions.Definitions, len(r.Files)), make([]error, len(r.Files))
	for i, file := range r.Files {
		all[i], errs[i] = definitions.Parse(file.Name, file.Text)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	d := definitions.Merge(all)
	d.File = r.Name
	return d, nil
}
