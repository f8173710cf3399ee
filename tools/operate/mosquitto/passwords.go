package mosquitto

import (
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// maxIterations is the broker's limit for a PBKDF2 hash. It bounds the cost of a login.
const maxIterations = 100_000

// parsePasswords parses a password file, whose lines are USER:HASH.
func parsePasswords(file []byte) (hashes map[string]string, err error) {
	hashes = make(map[string]string)
	var faults []error
	for number, line := range lines(file) {
		name, hash, _ := strings.Cut(line, ":")
		name, hash = strings.Trim(name, blanks), strings.Trim(hash, blanks)
		var err error
		switch {
		case name == "":
			err = errors.New("the user name is missing")
		case !isText(name):
			err = notText(name)
		case hashes[name] != "":
			err = fmt.Errorf("user %q is listed twice", name)
		default:
			hashes[name], err = hash, checkHash(name, hash)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("password file, line %d: %w", number, err))
		}
	}
	return hashes, errors.Join(faults...)
}

// checkHash accepts $6$SALT$HASH and $7$ITERATIONS$SALT$HASH.
func checkHash(name, hash string) error {
	fields := strings.Split(hash, "$")
	switch {
	case strings.HasPrefix(hash, "$argon2"):
		return fmt.Errorf("the password of %q is an Argon2 hash, which is not supported; set it again with 'mosquitto_passwd -H sha512-pbkdf2'", name)
	case !strings.HasPrefix(hash, "$6$") && !strings.HasPrefix(hash, "$7$"):
		return fmt.Errorf("the password of %q is not hashed; run 'mosquitto_passwd -U FILE' first", name)
	case len(fields) == 5 && fields[1] == "7":
		if n, err := strconv.Atoi(fields[2]); err != nil || n < 1 || n > maxIterations {
			return fmt.Errorf("the password hash of %q must have 1 to %d iterations, not %.20q", name, maxIterations, fields[2])
		}
	case len(fields) != 4 || fields[1] != "6":
		return damagedHash(name)
	}
	salt, saltErr := base64.StdEncoding.DecodeString(fields[len(fields)-2])
	sum, sumErr := base64.StdEncoding.DecodeString(fields[len(fields)-1])
	if saltErr != nil || sumErr != nil || len(salt) == 0 || len(sum) != sha512.Size {
		return damagedHash(name)
	}
	return nil
}

func damagedHash(name string) error {
	return fmt.Errorf("the password hash of %q is damaged; set the password again with mosquitto_passwd", name)
}

// anonymousHash returns a hash of the password that the broker uses for anonymous clients by default. That password is public, so the
// salt can be fixed, and converting twice gives the same file.
func anonymousHash() string {
	const password, salt = "guest", "no-user-name"
	sum := sha512.Sum512([]byte(password + salt))
	return "$6$" + base64.StdEncoding.EncodeToString([]byte(salt)) + "$" + base64.StdEncoding.EncodeToString(sum[:])
}
