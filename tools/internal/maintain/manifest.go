package maintain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// manifestName is the file that makes a folder a finished backup: it is written last.
const manifestName = groupdir.Manifest

// manifestFormat is the newest version of the manifest. Only backups of several groups have it, so that older versions refuse those.
const manifestFormat = 2

// manifest describes a finished backup.
type manifest struct {
	Kind    string      `json:"kind"` // backup
	Format  int         `json:"format"`
	Version string      `json:"millrace"` // that made it
	Time    render.Time `json:"time"`     // everything that was confirmed before is in it
	Data    string      `json:"data"`     // the source folder
	First   uint64      `json:"first"`    // record of the log
	Last    uint64      `json:"last"`
	Mark    uint64      `json:"index_mark"` // up to which record the index is complete; 0: there is none
	// With several groups, the records above are those of group 0.
	Groups    []int        `json:"groups,omitempty"`
	Missing   []int        `json:"missing_groups,omitempty"`
	Stale     []int        `json:"stale_groups,omitempty"` // not copied from a leader, so they may lack what was confirmed after Time
	ColdBytes int64        `json:"cold_bytes,omitempty"`   // of streams' messages that only the target of the continuous backup has
	Files     []backupFile `json:"files"`
}

// backupFile is a file of a backup.
type backupFile struct {
	Name  string `json:"name"` // with slashes, below the backup's folder
	Bytes int64  `json:"bytes"`
	CRC   string `json:"crc32c"` // 8 hexadecimal digits
}

func manifestOf(b control.Backup, data string) manifest {
	m := manifest{
		Kind: "backup", Format: 1, Version: b.Version, Time: render.Time{Time: b.Time.UTC().Round(time.Millisecond)}, Data: data,
		First: b.First, Last: b.Last, Mark: b.Mark, ColdBytes: b.ColdBytes,
	}
	for text := range strings.SplitSeq(b.Leaderless, ", ") {
		if n, err := strconv.Atoi(text); err == nil {
			m.Stale = append(m.Stale, n)
		}
	}
	slices.Sort(m.Stale)
	return m
}

// readManifest reads and validates a backup's manifest.
func readManifest(dir string) (m manifest, err error) {
	path := filepath.Join(dir, manifestName)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && !isOneOff(dir) {
		return m, fmt.Errorf("%s is not a finished backup, and has no continuous one; check its name, and that it is mounted", dir)
	} else if errors.Is(err, fs.ErrNotExist) {
		return m, fmt.Errorf("%s is not a finished backup: it has no %s", dir, manifestName)
	}
	if err != nil {
		return m, err
	}
	return parseManifest(path, text)
}

// parseManifest decodes and validates a manifest; path is for messages.
func parseManifest(path string, text []byte) (m manifest, err error) {
	switch err := json.Unmarshal(text, &m); {
	case err != nil:
		return m, fmt.Errorf("%s: %w", path, err)
	case m.Format > manifestFormat:
		return m, fmt.Errorf("%s: format %d needs a newer millrace; this one reads up to %d", path, m.Format, manifestFormat)
	case m.Format < 1:
		return m, fmt.Errorf("%s: unknown format %d", path, m.Format)
	}
	for _, f := range m.Files {
		if !fs.ValidPath(f.Name) || f.Bytes < 0 {
			return m, fmt.Errorf("%s: %q is not a valid file name in a backup", path, f.Name)
		}
	}
	return m, nil
}

func (m *manifest) encode() ([]byte, error) {
	text, err := json.MarshalIndent(m, "", "  ")
	return append(text, '\n'), err
}

// write writes the manifest atomically.
func (m *manifest) write(dir string) error {
	text, err := m.encode()
	if err != nil {
		return err
	}
	path := filepath.Join(dir, manifestName)
	file, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return groupdir.Sync(dir)
}

func (m *manifest) bytes() (n int64) {
	for _, f := range m.Files {
		n += f.Bytes
	}
	return n
}

func (m *manifest) hasFolder(name string) bool {
	return slices.ContainsFunc(m.Files, func(f backupFile) bool { return strings.HasPrefix(f.Name, name+"/") })
}

// listFiles lists the files of a backup's folder, without their checksums.
func listFiles(dir string) (files []backupFile, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if name != "." && groupdir.IsSystemEntry(entry.Name()) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			files = append(files, backupFile{Name: name, Bytes: info.Size()})
		}
		return err
	})
	return files, err
}

// listing wraps take, so that each file that it reads is added to files with its checksum.
func listing(ctx context.Context, files *[]backupFile, progress *terminal.Progress, take func(backupstream.File) error) func(backupstream.File) error {
	return func(f backupstream.File) error {
		sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
		f.Reader = io.TeeReader(f.Reader, sum)
		if err := take(f); err != nil {
			return err
		}
		*files = append(*files, backupFile{Name: f.Name, Bytes: f.Size, CRC: fmt.Sprintf("%08x", sum.Sum32())})
		progress.Add(f.Size)
		return ctx.Err()
	}
}

// checksum reads a file to its end, and describes it.
func checksum(ctx context.Context, name string, from io.Reader, progress *terminal.Progress) (f backupFile, err error) {
	sum, buffer := crc32.New(crc32.MakeTable(crc32.Castagnoli)), make([]byte, 256<<10)
	for err == nil && ctx.Err() == nil {
		var n int
		n, err = from.Read(buffer)
		sum.Write(buffer[:n])
		f.Bytes += int64(n)
		progress.Add(int64(n))
	}
	if err != nil && err != io.EOF {
		return f, err
	}
	f.Name, f.CRC = name, fmt.Sprintf("%08x", sum.Sum32())
	return f, ctx.Err()
}
