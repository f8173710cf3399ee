package operate

import (
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"hash"
	"strings"
)

const hashingPrefix = "rabbit_password_hashing_"

// hashName returns the short name of an algorithm, such as sha256.
func hashName(algorithm string) string {
	return strings.TrimPrefix(strings.ToLower(strings.ReplaceAll(algorithm, "-", "")), hashingPrefix)
}

// saltedHash hashes a password in RabbitMQ's format. The API offers only SHA-256.
func saltedHash(algorithm, password string) (string, error) {
	newHash := map[string]func() hash.Hash{"sha256": sha256.New, "sha512": sha512.New, "md5": md5.New}[hashName(algorithm)]
	if newHash == nil {
		return "", failed(codeUsage, "unknown hashing algorithm %q; use sha256, sha512 or md5", algorithm)
	}
	salt, h := make([]byte, 4), newHash()
	rand.Read(salt)
	h.Write(salt)
	h.Write([]byte(password))
	return base64.StdEncoding.EncodeToString(h.Sum(salt)), nil
}
