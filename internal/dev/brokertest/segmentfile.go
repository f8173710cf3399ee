package brokertest

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The parts of the log file format that tests need. See docs/spec/format.md for the full format.
const (
	SegmentHeaderSize = 4096
	HeaderVersionAt   = 8
	headerChecksumAt  = 16
	HeaderRequiredAt  = 24
	HeaderEpochAt     = 40

	BatchHeaderSize = 72
	BatchMagic      = 0x42524DB7
	BatchLengthAt   = 8
	BatchEpochAt    = 16
)

// SegmentFiles returns the paths of the log's segments, oldest first.
func SegmentFiles(t testing.TB, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "log", strings.Repeat("[0-9]", 20)+".seg"))
	if err != nil || len(files) == 0 {
		t.Fatalf("log of %s: %d segments, %v", dir, len(files), err)
	}
	return files
}

// OldFiles returns the paths of the log's old-generation files (*.old).
func OldFiles(t testing.TB, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "log", "*.old"))
	check(t, err)
	return files
}

// FirstSegment returns the path of the oldest segment in a data folder.
func FirstSegment(t testing.TB, dir string) string {
	t.Helper()
	return SegmentFiles(t, dir)[0]
}

// EditHeader edits a segment's header and updates its checksum.
func EditHeader(t testing.TB, path string, edit func(header []byte)) {
	t.Helper()
	EditFile(t, path, func(data []byte) {
		edit(data[:SegmentHeaderSize])
		table := crc32.MakeTable(crc32.Castagnoli)
		sum := crc32.Checksum(data[:headerChecksumAt], table)
		sum = crc32.Update(sum, table, data[headerChecksumAt+4:SegmentHeaderSize])
		binary.LittleEndian.PutUint32(data[headerChecksumAt:], sum)
	})
}

// EditFile changes the contents of a file in place.
func EditFile(t testing.TB, path string, edit func(data []byte)) {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	edit(data)
	check(t, os.WriteFile(path, data, 0o644))
}

// DescribeFiles describes the segments of a folder: names, sizes and contents.
func DescribeFiles(t testing.TB, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	check(t, err)
	var text strings.Builder
	for _, entry := range entries {
		data, _ := os.ReadFile(filepath.Join(dir, entry.Name()))
		fmt.Fprintf(&text, "%s %d %08x\n", entry.Name(), len(data), crc32.ChecksumIEEE(data))
	}
	return text.String()
}
