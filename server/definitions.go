package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/definitions"
)

// definitionsFile is a file that says what should exist (see package definitions).
type definitionsFile struct {
	logger *slog.Logger

	mu struct {
		sync.Mutex                          // held from reading the file until what it says is there: a later reading must not be undone
		path       string                   // empty for none
		strict     bool                     // what would be skipped is a fault
		applied    *definitions.Definitions // the last that was brought about; nil before the first
	}
}

// readDefinitions reads the file of a configuration; there are no definitions if it has none.
func readDefinitions(cfg Config) (*definitionsFile, *definitions.Definitions, error) {
	f := &definitionsFile{logger: cfg.Logger}
	f.name(cfg.Definitions, cfg.DefinitionsStrict)
	if cfg.Definitions == "" {
		return f, nil, nil
	}
	d, err := f.read(cfg.Definitions, cfg.DefinitionsStrict)
	return f, d, err
}

// name says which file is read from now on.
func (f *definitionsFile) name(path string, strict bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.path, f.mu.strict = path, strict
}

// read reads the file, and tells what of it is passed over.
func (f *definitionsFile) read(path string, strict bool) (*definitions.Definitions, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("definitions: %w", err)
	}
	d, err := definitions.Parse(filepath.Base(path), data)
	if err != nil {
		return nil, fmt.Errorf("definitions: %w", err)
	}
	d.Unlimited = true // a client that has filled its virtual host must not keep the broker from starting
	if d.Strict = strict; strict && d.Skipped.Err() != nil {
		return nil, fmt.Errorf("definitions: %w", d.Skipped.Err())
	}
	for _, line := range d.Skipped.Lines() {
		f.logger.Warn("definitions: skipped: " + line)
	}
	for _, note := range d.Notes {
		f.logger.Info("definitions: " + note)
	}
	return d, nil
}

// applyLocked brings definitions about. What the ones before said and these do not say ends, as far as
// [broker.Broker.ApplyDefinitions] says.
func (f *definitionsFile) applyLocked(b *broker.Broker, d *definitions.Definitions) error {
	if err := b.ApplyDefinitions(d, f.mu.applied); err != nil {
		return fmt.Errorf("definitions: %w", err)
	}
	f.mu.applied = d
	return nil
}

// ReloadDefinitions reads the definitions file again and brings about what it says. A fault of the file is an
// error and changes nothing.
func (s *Server) ReloadDefinitions() error {
	f := s.definitions
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.path == "" {
		return errors.New("the server has no definitions file")
	}
	d, err := f.read(f.mu.path, f.mu.strict)
	if err != nil {
		return err
	}
	return f.applyLocked(s.broker, d)
}
