package role

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// DefinitionsFile is the configured definitions file (see package definitions).
type DefinitionsFile struct {
	logger        *slog.Logger
	atStart       bool                        // the node was started with a file
	hasUsers      bool                        // the version at the start names users
	current       atomic.Pointer[fileVersion] // the last valid version; nil if there is no file
	skipUnchanged bool                        // see fileVersion.SkipUnchanged

	mu struct {
		sync.Mutex              // held from reading the file until it is applied, so that an older version never undoes a newer one
		path       string       // empty for none
		strict     bool         // anything that would be skipped is an error
		first      *fileVersion // from the start; nil once it, or a later one, has been applied
		applied    *fileVersion // the last that was applied; nil before the first
	}
}

// fileVersion is the content of a definitions file at one moment. A member of a cluster sends it to the leader as JSON.
type fileVersion struct {
	Name   string `json:"name"`
	Text   []byte `json:"text"`
	Strict bool   `json:"strict"`
	// Files replaces Text if the definitions are a folder.
	Files []definitionsText `json:"files"`
	// SkipUnchanged skips this version if the log says that it was the last one applied.
	SkipUnchanged bool `json:"skip_unchanged,omitempty"`

	parsed *definitions.Definitions
}

// parse sets r.parsed.
func (r *fileVersion) parse() error {
	d, err := r.decode()
	if err != nil {
		return err
	}
	d.Configured = true // a client that has filled its virtual host must not keep the broker from starting
	if d.Strict, r.parsed = r.Strict, d; r.Strict {
		return d.Skipped.Err()
	}
	return nil
}

// hash identifies the content, as a JSON string.
func (r *fileVersion) hash() string {
	sum := sha256.New()
	sum.Write(r.Text)
	for _, file := range r.Files {
		sum.Write(file.Text)
	}
	return fmt.Sprintf(`"%x"`, sum.Sum(nil))
}

// ReadDefinitions reads a definitions file or folder. The path is empty if there is none.
func ReadDefinitions(path string, strict, skipUnchanged bool, logger *slog.Logger) (f *DefinitionsFile, err error) {
	f = &DefinitionsFile{logger: logger, atStart: path != "", skipUnchanged: skipUnchanged}
	f.SetPath(path, strict)
	if path == "" {
		return f, nil
	}
	if f.mu.first, err = f.readLocked(); err != nil {
		return nil, err
	}
	f.current.Store(f.mu.first)
	f.hasUsers = len(f.mu.first.parsed.Users) > 0
	return f, nil
}

// SetPath sets the file to read from now on.
func (f *DefinitionsFile) SetPath(path string, strict bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.path, f.mu.strict = path, strict; path == "" {
		f.current.Store(nil)
	}
}

// readLocked reads the file, and logs the parts that will be skipped.
func (f *DefinitionsFile) readLocked() (r *fileVersion, err error) {
	r = &fileVersion{Name: filepath.Base(f.mu.path), Strict: f.mu.strict, SkipUnchanged: f.skipUnchanged}
	if err = r.load(f.mu.path, f.logger); err == nil {
		err = r.parse()
	}
	if err != nil {
		return nil, fmt.Errorf("definitions: %w", err)
	}
	for _, line := range r.parsed.Skipped.Lines() {
		f.logger.Warn("definitions: skipped: " + line)
	}
	for _, note := range r.parsed.Notes {
		f.logger.Info("definitions: " + note)
	}
	return r, nil
}

// applyFirst applies the version from the start, unless there is none or a version has been applied already.
func (f *DefinitionsFile) applyFirst(define func(next, previous *fileVersion) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.first == nil {
		return nil
	}
	return f.applyLocked(define, f.mu.first)
}

func (f *DefinitionsFile) applyLocked(define func(next, previous *fileVersion) error, next *fileVersion) error {
	if err := define(next, f.mu.applied); err != nil {
		return fmt.Errorf("definitions: %w", err)
	}
	f.mu.first, f.mu.applied = nil, next
	f.current.Store(next)
	return nil
}

// define applies a version of a definitions file. Some things that only the previous version has are removed: see
// [broker.Broker.ApplyDefinitions].
func (t *term) define(next, previous *fileVersion) error {
	t.defining.Lock()
	defer t.defining.Unlock()
	if !next.SkipUnchanged {
		return t.applyDefinitions(next, previous)
	}
	hash := next.hash()
	if last, _ := t.broker.Access().Parameter(access.DefinitionsHash); last.Value == hash && (previous == nil || previous.hash() == hash) {
		t.node.logger.Info("definitions are unchanged and were skipped")
		return nil
	}
	if err := t.applyDefinitions(next, previous); err != nil {
		return err
	}
	// The hash is logged last, so that an interrupted import is repeated.
	return t.broker.ChangeAccess(access.SetParameter{Parameter: access.Parameter{Name: access.DefinitionsHash, Value: hash}})
}

func (t *term) applyDefinitions(next, previous *fileVersion) error {
	if previous == nil {
		return t.broker.ApplyDefinitions(next.parsed, nil)
	}
	return t.broker.ApplyDefinitions(next.parsed, previous.parsed)
}

// configuredDefinitions returns this node's definitions file, or else the last one that another node has sent, or nil.
func (t *term) configuredDefinitions() *definitions.Definitions {
	if r := cmp.Or(t.node.definitions.current.Load(), t.defined.Load()); r != nil && !r.SkipUnchanged { // a skipped file reverts nothing
		return r.parsed
	}
	return nil
}

// ReloadDefinitions reads the definitions file again and applies it; in a cluster, the leader does. An error in the file changes nothing.
func (n *Node) ReloadDefinitions() error {
	f := n.definitions
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.path == "" {
		return errors.New("the server has no definitions file")
	}
	next, err := f.readLocked()
	if err != nil {
		return err
	}
	return f.applyLocked(n.define, next)
}
