package groupdir

import (
	"cmp"
	"os"
	"path/filepath"
)

// A group's folder is rewound if it lacks records whose effects clients or other brokers may have seen. The command that causes this leaves
// one of these files, and the next start replaces it by records: see package rewind. Their contents do not matter.
const (
	// PauseBridges is left by a restore. The original broker may still be running, so the start also pauses the bridges.
	PauseBridges = "pause-bridges"
	// Rewound is left by a recovery or a repair.
	Rewound = "rewound"
)

// Manifest names the file that makes a folder a finished one-off backup. A restore does not copy it.
const Manifest = "millrace-backup.json"

// MarkRestored leaves [PauseBridges] in each group of a data folder that has a log.
func MarkRestored(data string) error {
	groups, err := List(data)
	for _, group := range groups {
		if folder := Path(data, group); Has(folder, "log") {
			err = cmp.Or(err, mark(folder, PauseBridges))
		}
	}
	return err
}

// MarkRewound leaves [Rewound] in a group's folder.
func MarkRewound(folder string) error { return mark(folder, Rewound) }

// IsRewound reports whether a group's folder has one of the two files.
func IsRewound(folder string) bool { return Has(folder, Rewound) || Has(folder, PauseBridges) }

// Has reports whether a folder has an entry. An unreadable folder has none: opening it gives a better error.
func Has(folder, name string) bool {
	_, err := os.Lstat(filepath.Join(folder, name))
	return err == nil
}

func mark(folder, name string) error {
	if err := os.WriteFile(filepath.Join(folder, name), nil, 0o640); err != nil {
		return err
	}
	return Sync(folder)
}
