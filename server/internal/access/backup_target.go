package access

// BackupTarget names the note in which the broker remembers the target of its continuous backup. Package ownership defines its value.
const BackupTarget = notePrefix + "backup-target"
