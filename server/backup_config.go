package server

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
)

// BackupConfig holds the settings of the continuous backup. All nodes of a cluster need the same ones.
type BackupConfig struct {
	// To is s3://bucket/prefix or a folder; empty means no backup. The endpoint, region and keys of S3 come from the AWS_* variables.
	To string
	// Keep is how far back a restore can reach. Zero means DefaultBackupKeep.
	Keep time.Duration
	// KeyFile names the file with the keys that encrypt the backup; empty means no encryption.
	KeyFile string
	// Unconditional accepts a store without conditional puts, on which two writers can overwrite each other's objects unnoticed.
	Unconditional bool
	// SSE is the server-side encryption that each upload asks for: AES256, aws:kms or aws:kms:dsse. Empty means the bucket's default.
	SSE string
	// SSEKMSKey names the KMS key for SSE. Without SSE, it implies aws:kms.
	SSEKMSKey string
	// ColdFrom is another broker's target, or a former one, from which the cold parts of streams are read. Nothing is written there.
	ColdFrom string
}

// DefaultBackupKeep is the default of [BackupConfig.Keep].
const DefaultBackupKeep = 7 * 24 * time.Hour

func (c BackupConfig) keep() time.Duration { return cmp.Or(c.Keep, DefaultBackupKeep) }

func (c BackupConfig) bucket() (bucket.Bucket, error) {
	return bucket.Open(c.To, bucket.Config{Unconditional: c.Unconditional, Encryption: c.SSE, KMSKey: c.SSEKMSKey})
}

// validate checks what needs no network.
func (c BackupConfig) validate(data string) error {
	if c.ColdFrom != "" {
		if _, err := bucket.Open(c.ColdFrom, bucket.Config{}); err != nil {
			return fmt.Errorf("--cold-from: %w", err)
		}
	}
	switch {
	case c.Keep < 0:
		return fmt.Errorf("--backup-keep %v is negative", c.Keep)
	case c.To == "" && c.ColdFrom == "" && c.KeyFile != "":
		return errors.New("--backup-key-file needs --backup-to")
	case c.To == "":
		return nil
	}
	b, err := c.bucket()
	if err != nil {
		return fmt.Errorf("--backup-to: %w", err)
	}
	if folder := b.String(); bucket.IsFolder(b) && data != "" {
		if within, err := filepath.Rel(realPath(data), realPath(folder)); err == nil && filepath.IsLocal(within) {
			return fmt.Errorf("--backup-to %s is inside the data folder %s, and would be lost with it", folder, data)
		}
	}
	return nil
}

// realPath makes a path absolute, and resolves the symbolic links in the part of it that exists.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}

// open reads the keys, and sends no request. It returns the target of the continuous backup, or nil, and where cold parts are read.
func (c BackupConfig) open() (backup *shipper.Target, cold tiering.Target, _ error) {
	if c.To == "" && c.ColdFrom == "" {
		return nil, cold, nil
	}
	keys, err := offsite.ReadKeys(c.KeyFile)
	if err != nil {
		return nil, cold, fmt.Errorf("continuous backup: %w", err)
	}
	var former *ownership.Target
	var catalogs offsite.Fragments
	if c.ColdFrom != "" {
		b, err := bucket.Open(c.ColdFrom, bucket.Config{})
		if err != nil {
			return nil, cold, fmt.Errorf("--cold-from: %w", err)
		}
		former, cold.ReadsElsewhere = ownership.New(b, keys), true
		catalogs = offsite.Fragments{former.Catalog()}
	}
	if c.To != "" {
		b, err := c.bucket()
		if err != nil {
			return nil, cold, fmt.Errorf("continuous backup: %w", err)
		}
		location := ownership.New(b, keys)
		backup, catalogs = shipper.NewTarget(location, former, c.keep()), slices.Insert(catalogs, 0, location.Catalog())
	}
	cold.Pool = tiering.NewPool(catalogs)
	return backup, cold, nil
}

// coldTarget describes the targets of open for the log tools.
func (c BackupConfig) coldTarget() (t groupdir.ColdTarget) {
	for _, location := range []string{c.To, c.ColdFrom} {
		if b, err := bucket.Open(location, bucket.Config{}); location != "" && err == nil {
			t.Locations = append(t.Locations, b.String())
		}
	}
	if c.KeyFile != "" {
		t.KeyFile, _ = filepath.Abs(c.KeyFile) // the broker has read the file, so its folder is known
	}
	return t
}
