package contexts

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace-mq/millrace/tools/wholefile"
)

// Saved are the saved URLs of brokers. They contain passwords, so only the file's owner may read it.
type Saved struct {
	Current string            `json:"current,omitempty"` // used without --url; empty selects the local broker
	URLs    map[string]string `json:"urls"`
}

func path() (string, error) {
	folder, err := os.UserConfigDir()
	return filepath.Join(folder, "millrace", "contexts.json"), err
}

// Read returns the saved brokers.
func Read() (c Saved, err error) {
	file, err := path()
	if err != nil {
		return Saved{URLs: map[string]string{}}, nil // no home directory, so no contexts
	}
	if _, err := os.Stat(file); errors.Is(err, fs.ErrPermission) { // sudo -u may keep HOME, whose contexts are another user's
		return Saved{URLs: map[string]string{}}, nil
	}
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return c, fmt.Errorf("contexts: %s: %w", file, err)
	}
	if c.URLs == nil {
		c.URLs = make(map[string]string)
	}
	return c, nil
}

// Write replaces the saved brokers.
func (c *Saved) Write() error {
	file, err := path()
	if err != nil {
		return err
	}
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return wholefile.WriteBytes(file, append(data, '\n'))
}
