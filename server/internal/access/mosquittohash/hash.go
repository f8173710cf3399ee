package mosquittohash

import (
	"crypto/pbkdf2"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"runtime"
	"strconv"
	"strings"
)

// maxIterations bounds what a login costs: a tenth of a second. Mosquitto takes 101, or 1,000 in newer versions.
const maxIterations = 100_000

// quickIterations take about a millisecond.
const quickIterations = 1000

// slowHashes is a semaphore that keeps half of the processors free of hashes with more iterations. Anybody who knows a user's name can
// have the broker compute them.
var slowHashes = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// Hash is an entry of Mosquitto's password file without the user.
type Hash struct {
	iterations int // of PBKDF2; 0 is a plain SHA-512
	salt, sum  []byte
}

// Parse reads $7$ITERATIONS$SALT$HASH or $6$SALT$HASH.
func Parse(text string) (h Hash, err error) {
	fields := strings.Split(text, "$")
	switch {
	case len(fields) == 5 && fields[1] == "7":
		if h.iterations, err = strconv.Atoi(fields[2]); err != nil || h.iterations < 1 || h.iterations > maxIterations {
			return h, fmt.Errorf("the password hash has %q iterations, not 1 to %d", fields[2], maxIterations)
		}
	case len(fields) == 4 && fields[1] == "6":
	default:
		return h, fmt.Errorf("expected a Mosquitto password hash: $7$ITERATIONS$SALT$HASH or $6$SALT$HASH")
	}
	if h.salt, err = base64.StdEncoding.DecodeString(fields[len(fields)-2]); err == nil {
		h.sum, err = base64.StdEncoding.DecodeString(fields[len(fields)-1])
	}
	if err != nil || len(h.sum) != sha512.Size || len(h.salt) == 0 {
		return h, fmt.Errorf("the password's salt or hash is not base64 or has the wrong length")
	}
	return h, nil
}

// Verify reports whether the hash is that of a password.
func (h *Hash) Verify(password string) bool {
	if h.iterations == 0 {
		sum := sha512.Sum512(append([]byte(password), h.salt...))
		return subtle.ConstantTimeCompare(sum[:], h.sum) == 1
	}
	if h.iterations > quickIterations {
		slowHashes <- struct{}{}
		defer func() { <-slowHashes }()
	}
	sum, err := pbkdf2.Key(sha512.New, password, h.salt, h.iterations, sha512.Size)
	return err == nil && subtle.ConstantTimeCompare(sum, h.sum) == 1
}
