package server

import "time"

// BackupConfig holds the settings of the continuous backup. All nodes of a cluster need the same ones.
type BackupConfig struct {
	// To is s3://bucket/prefix or a folder; empty means no backup. The endpoint, region and keys of S3 come from the AWS_* variables.
	To string
	// Keep is how far back a restore can reach. Zero means DefaultBackupKeep.
	Keep time.Duration
	// KeyFile names the file with the keys that encrypt the backup; empty means no encryption.
	KeyFile string
}

// DefaultBackupKeep is the default of [BackupConfig.Keep].
const DefaultBackupKeep = 7 * 24 * time.Hour
