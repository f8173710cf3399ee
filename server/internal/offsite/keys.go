package offsite

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

const (
	keyBytes        = 32
	maxKeyFileBytes = 1 << 20
	keyAdvice       = `make one with "openssl rand -hex 32"`
)

// Keys encrypt a backup. The first seals new objects, and all open them. Nil means no encryption.
type Keys []*key

// keyID names a key without revealing it. It is zero for no encryption.
type keyID [8]byte

type key struct {
	id     keyID
	aead   cipher.AEAD
	naming []byte // the secret for the names of parts
}

// ReadKeys reads a file with one key per line, in hex or base64. It returns nil for an empty path.
func ReadKeys(path string) (Keys, error) {
	if path == "" {
		return nil, nil
	}
	file, err := os.Open(path)
	if err != nil {
		if decodeKey(path) != nil && !strings.HasPrefix(path, "/") { // the error would quote it
			return nil, fmt.Errorf("key file: %w; give the path of a file, not the key itself", os.ErrNotExist)
		}
		return nil, fmt.Errorf("key file: %w", err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxKeyFileBytes))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	var keys Keys
	for i, line := range strings.Split(string(textfile.Decode(data)), "\n") {
		if line = strings.Trim(line, " \t\r\ufeff"); line == "" || line[0] == '#' {
			continue
		}
		secret := decodeKey(line)
		if secret == nil {
			return nil, fmt.Errorf("key file %s: line %d is not a key of %d bytes in hex or base64, saved as UTF-8; %s", path, i+1, keyBytes, keyAdvice)
		}
		k, err := newKey(secret)
		if err != nil {
			return nil, fmt.Errorf("key file %s: %w", path, err)
		}
		keys = append(keys, k)
	}
	if keys == nil {
		return nil, fmt.Errorf("key file %s has no key; %s", path, keyAdvice)
	}
	return keys, nil
}

// decodeKey returns nil if the text is not a key.
func decodeKey(text string) []byte {
	for _, decode := range []func(string) ([]byte, error){hex.DecodeString, base64.RawStdEncoding.DecodeString, base64.RawURLEncoding.DecodeString} {
		if secret, err := decode(strings.TrimSuffix(text, "=")); err == nil && len(secret) == keyBytes {
			return secret
		}
	}
	return nil
}

func newKey(secret []byte) (*key, error) {
	block, err := aes.NewCipher(mac(secret, []byte("millrace backup content")))
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	return &key{keyID(mac(secret, []byte("millrace backup key id"))), aead, mac(secret, []byte("millrace backup names"))}, err
}

// sealing returns the key for new objects, which is zero without encryption.
func (k Keys) sealing() key {
	if len(k) == 0 {
		return key{}
	}
	return *k[0]
}

func mac(secret, data []byte) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write(data)
	return h.Sum(nil)
}
