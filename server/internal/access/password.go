package access

import (
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access/mosquittohash"
)

// Hashing names how a password was hashed, as RabbitMQ does. The empty one is SHA256.
type Hashing string

// The ways to hash a password (AUTH-07). New hashes should be SHA256, which RabbitMQ's tools expect;
// MD5 is for users who come from very old brokers.
const (
	SHA256 Hashing = "rabbit_password_hashing_sha256"
	SHA512 Hashing = "rabbit_password_hashing_sha512"
	MD5    Hashing = "rabbit_password_hashing_md5"

	// Mosquitto is for hashes as they stand in its password file. RabbitMQ does not know it.
	Mosquitto Hashing = "mosquitto"
)

// HashingOf infers a hash's algorithm from its length.
func HashingOf(passwordHash string) Hashing {
	if strings.HasPrefix(passwordHash, "$") {
		return Mosquitto
	}
	secret, err := base64.StdEncoding.DecodeString(passwordHash)
	switch {
	case err == nil && len(secret) == saltSize+md5.Size:
		return MD5
	case err == nil && len(secret) == saltSize+sha512.Size:
		return SHA512
	}
	return ""
}

// saltSize is the number of random bytes before a hash.
const saltSize = 4

// HashPassword hashes a password with four bytes from random.
func HashPassword(random io.Reader, h Hashing, password string) (string, error) {
	var salt [saltSize]byte
	if _, err := io.ReadFull(random, salt[:]); err != nil {
		return "", fmt.Errorf("salt of a password: %w", err)
	}
	sum, err := h.sum(salt[:], password)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(append(salt[:], sum...)), nil
}

// sum hashes salt and password.
func (h Hashing) sum(salt []byte, password string) ([]byte, error) {
	salted := append(append([]byte(nil), salt...), password...)
	switch h {
	case SHA256, "":
		sum := sha256.Sum256(salted)
		return sum[:], nil
	case SHA512:
		sum := sha512.Sum512(salted)
		return sum[:], nil
	case MD5:
		sum := md5.Sum(salted)
		return sum[:], nil
	}
	return nil, fmt.Errorf("unknown hashing algorithm %q; choose %s, %s or %s", h, SHA256, SHA512, MD5)
}

// checkHash refuses a hash that no password can have.
func (u User) checkHash() error {
	if u.Hashing == Mosquitto {
		if u.PasswordHash == "" { // the user is only in the ACL, and may have a certificate
			return nil
		}
		_, err := mosquittohash.Parse(u.PasswordHash)
		return err
	}
	_, err := u.secret()
	return err
}

// secret takes the hash out of its base64; it is nil if there is no password.
func (u User) secret() ([]byte, error) {
	sample, err := u.Hashing.sum(make([]byte, saltSize), "")
	if err != nil || u.PasswordHash == "" {
		return nil, err
	}
	secret, err := base64.StdEncoding.DecodeString(u.PasswordHash)
	if err != nil {
		return nil, errors.New("the password hash is not base64")
	}
	if want := saltSize + len(sample); len(secret) != want {
		return nil, fmt.Errorf("the password hash has %d bytes; %s needs %d", len(secret), cmp.Or(u.Hashing, SHA256), want)
	}
	return secret, nil
}

// Verify checks a password. How long it takes does not tell how much of it is right.
func (u User) Verify(password string) bool {
	if u.Hashing == Mosquitto {
		h, err := mosquittohash.Parse(u.PasswordHash)
		return err == nil && h.Verify(password)
	}
	secret, err := u.secret()
	if err != nil || secret == nil {
		return false
	}
	sum, err := u.Hashing.sum(secret[:saltSize], password)
	return err == nil && subtle.ConstantTimeCompare(sum, secret[saltSize:]) == 1
}
