package offsite

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

var oldKey, newerKey = strings.Repeat("61", keyBytes), strings.Repeat("62", keyBytes)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keyFile(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func keysOf(t testing.TB, lines ...string) Keys {
	keys, err := ReadKeys(keyFile(t, strings.Join(lines, "\n")))
	must(t, err)
	return keys
}

func random(n int) []byte {
	data := make([]byte, n)
	rand.Read(data)
	return data
}

// withChecksum completes an object.
func withChecksum(name string, data []byte) []byte {
	return binary.LittleEndian.AppendUint32(slices.Clone(data), checksum(name, data))
}

func TestKeyFileIsReadHoweverItWasSaved(t *testing.T) {
	for _, text := range []string{
		"\ufeff\r\n# 2026\r\n " + oldKey + " \r\n\r\n",
		base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("a"), keyBytes)) + "\n",
		"\xff\xfe" + strings.Repeat("6\x001\x00", keyBytes),
	} {
		if keys := keysOf(t, text); len(keys) != 1 || keys[0].id != keysOf(t, oldKey)[0].id {
			t.Errorf("%q gives other keys", text)
		}
	}
}

func TestBadKeyFileIsRefusedWithoutQuotingIt(t *testing.T) {
	for path, want := range map[string]string{
		keyFile(t, "\n"):                   "has no key",
		keyFile(t, oldKey+"\n"+oldKey[2:]): "line 2 is not a key",
		oldKey:                             "not the key itself",
		t.TempDir():                        "is a directory",
	} {
		if _, err := ReadKeys(path); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), oldKey[:20]) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestObjectsAreCompressedIfThatHelpsAndEncrypted(t *testing.T) {
	var e encoder
	for _, keys := range []Keys{nil, keysOf(t, oldKey)} {
		for limit, content := range map[int][]byte{100: nil, 1000: bytes.Repeat([]byte("a password"), 20_000), 200_100: random(200_000)} {
			object := e.encode(keys.sealing(), "a", content)
			if len(object) > limit || keys != nil && content != nil && bytes.Contains(object, content[:10]) {
				t.Errorf("the object has %d bytes, want at most %d and no plain text", len(object), limit)
			}
			if got, err := decode(keys, "a", object); err != nil || !bytes.Equal(got, content) {
				t.Errorf("%d bytes came back as %d: %v", len(content), len(got), err)
			}
		}
	}
}

func TestPiecesFormOneObject(t *testing.T) {
	var e encoder
	pieces := [][]byte{random(1), bytes.Repeat([]byte("abc"), 30_000), nil, random(70_000), make([]byte, 128), bytes.Repeat(random(99), 99)}
	for _, keys := range []Keys{nil, keysOf(t, oldKey)} {
		for _, piece := range pieces {
			e.write(piece)
		}
		if got, err := decode(keys, "a", e.encode(keys.sealing(), "a", nil)); !bytes.Equal(got, slices.Concat(pieces...)) {
			t.Errorf("the content differs: %v", err)
		}
	}
}

func TestDamageIsToldFromAWrongKey(t *testing.T) {
	keys := keysOf(t, oldKey)
	sealed := new(encoder).encode(keys.sealing(), "a", []byte("content"))
	plain := new(encoder).encode(key{}, "a", []byte("content"))
	refused := func(keys Keys, name string, object []byte, kind error, text string) {
		t.Helper()
		if _, err := decode(keys, name, slices.Clone(object)); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %v: %s", err, kind, text)
		}
	}
	refused(nil, "a", sealed, ErrKey, "no key file")
	refused(keysOf(t, newerKey), "a", sealed, ErrKey, "not in the key file")
	refused(keys, "a", plain, ErrKey, "not encrypted")
	refused(nil, "b", plain, ErrDamaged, "checksum")
	refused(keys, "b", withChecksum("b", sealed[:len(sealed)-4]), ErrDamaged, "changed")
	for i := range sealed {
		refused(keys, "a", sealed[:i], ErrDamaged, "")
		sealed[i] ^= 1
		refused(keys, "a", sealed, ErrDamaged, "")
		sealed[i] ^= 1
	}
}

func entry(body string, epoch uint64, synced segment.LSN) wal.Entry {
	var b segment.Batch
	b.Append(segment.KindTopology, 0, 0, 1, []byte(body))
	return wal.Entry{Batch: b.Seal(5, epoch, 1, synced)}
}

func TestTwoNodesHaveTheSameBatch(t *testing.T) {
	if !SameBatch(entry("a", 1, 1), entry("a", 2, 4)) || SameBatch(entry("a", 1, 1), entry("b", 1, 1)) {
		t.Error("batches must be equal exactly if their records are")
	}
}

func FuzzDecode(f *testing.F) {
	var c ChunkBuilder
	c.Add(entry("a", 1, 1))
	//lint:ignore SA1019 S2 is the format of stored backups.
	f.Add(slices.Concat([]byte(magic), []byte{version}, make([]byte, headerBytes-keyAt), s2.Encode(nil, c.piece)))
	f.Fuzz(func(t *testing.T, data []byte) {
		content, _ := decode(nil, "a", withChecksum("a", data))
		if c, ok := parseChunk(content, 5); ok {
			var again ChunkBuilder
			for e := range c.Entries() {
				again.Add(e)
			}
			if got, _ := decode(nil, "a", again.encoder.encode(key{}, "a", again.piece)); !bytes.Equal(got, content) {
				t.Error("the entries make another chunk")
			}
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	for name, content := range map[string][]byte{"random": random(partBytes), "zeros": make([]byte, partBytes)} {
		b.Run(name, func(b *testing.B) {
			var e encoder
			k := keysOf(b, oldKey).sealing()
			b.SetBytes(partBytes)
			b.ReportAllocs()
			for b.Loop() {
				e.encode(k, "a", content)
			}
		})
	}
}
