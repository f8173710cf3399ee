package peer

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

const (
	minSecretBytes = 32
	maxSecrets     = 2
	maxFileBytes   = 64 << 10
)

// NewSecret returns a random secret, as text.
func NewSecret() string {
	var secret [minSecretBytes]byte
	rand.Read(secret[:])
	return hex.EncodeToString(secret[:])
}

// ReadSecrets returns the one or two secrets of a file, which has one on each line. It ignores empty lines, lines that begin with #, and
// spaces and quotes around a secret. The file's mode is not checked, because mounted secrets are often readable by a group.
func ReadSecrets(file string) ([][]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("read the cluster secret: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read the cluster secret: %w", err)
	}
	secrets, err := parseSecrets(data)
	if err != nil {
		return nil, fmt.Errorf("cluster secret file %s: %w; `millrace cluster secret` makes a secret", file, err)
	}
	return secrets, nil
}

func parseSecrets(data []byte) ([][]byte, error) {
	if len(data) > maxFileBytes {
		return nil, errors.New("it is too large to be a secret")
	}
	var secrets [][]byte
	for line := range bytes.FieldsFuncSeq(textfile.Decode(data), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = bytes.TrimFunc(line, isInvisible)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		// Random bytes may contain line ends, which would split them into short secrets.
		if !utf8.Valid(line) || bytes.ContainsFunc(line, unicode.IsControl) {
			return nil, errors.New("a secret must be printable text in UTF-8")
		}
		secrets = append(secrets, bytes.Trim(line, `"'`))
	}
	return secrets, checkSecrets(secrets)
}

// isInvisible reports whether r is a space, a byte-order mark or the like.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

func checkSecrets(secrets [][]byte) error {
	if len(secrets) == 0 || len(secrets) > maxSecrets {
		return fmt.Errorf("expected one secret, or two during a rotation, but found %d", len(secrets))
	}
	for i, secret := range secrets {
		if len(secret) < minSecretBytes {
			return fmt.Errorf("secret %d has %d bytes, but needs at least %d", i+1, len(secret), minSecretBytes)
		}
	}
	return nil
}
