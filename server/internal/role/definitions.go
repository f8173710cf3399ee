package role

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// DefinitionsFile is the configured definitions file (see package definitions).
type DefinitionsFile struct {
	logger        *slog.Logger
	atStart       bool // the node was started with a readable file
	hasUsers      bool // the version at the start names users, or may
	skipUnchanged bool // see fileVersion.SkipUnchanged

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
	// AtStart says that a node waits for this version before it serves clients.
	AtStart bool `json:"at_start,omitempty"`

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

// notApplied is logged if a broker starts without its definitions.
const notApplied = "definitions not applied; SIGHUP tries again"

// ReadDefinitions reads a definitions file or folder. The path is empty if there is none. The messages in the data folder matter more
// than the file. So unless that folder is new or the file is strict, a file that cannot be read is only logged.
func ReadDefinitions(path string, strict, skipUnchanged bool, data string, logger *slog.Logger) (f *DefinitionsFile, err error) {
	f = &DefinitionsFile{logger: logger, atStart: path != "", skipUnchanged: skipUnchanged}
	f.SetPath(path, strict)
	if path == "" {
		return f, nil
	}
	switch f.mu.first, err = f.readLocked(); {
	case err == nil:
		f.mu.first.AtStart, f.hasUsers = true, len(f.mu.first.parsed.Users) > 0
	case !strict && !cluster.IsEmpty(data):
		logger.Error(notApplied, "error", err)
		f.atStart, f.hasUsers = false, true
	default:
		return nil, err
	}
	return f, nil
}

// SetPath sets the file to read from now on.
func (f *DefinitionsFile) SetPath(path string, strict bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.path, f.mu.strict = path, strict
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
	return nil
}

// define applies a version of a definitions file. Some things that only the previous version has are removed: see
// [broker.Broker.ApplyDefinitions].
func (t *term) define(next, previous *fileVersion) error {
	t.defining.Lock()
	defer t.defining.Unlock()
	next.parsed.Lenient = next.AtStart && !next.Strict && t.broker.HasData()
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

// defineWithBridges calls define, and then waits until the file's bridges collect messages at their sources. Bridges must have been started.
func (t *term) defineWithBridges(next, previous *fileVersion) error {
	err := t.define(next, previous)
	if err == nil {
		t.awaitBridges(t.aborted, true)
	}
	return err
}

// defineAlone is define at the start of a single node. No failure keeps a broker with data from starting.
func (t *term) defineAlone(next, previous *fileVersion) error {
	err := t.define(next, previous)
	if err != nil && next.parsed.Lenient {
		t.node.logger.Error(notApplied, "error", err)
		return nil
	}
	return err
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
