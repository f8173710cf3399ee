package pattern

import (
	"errors"
	grammar "regexp/syntax"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dlclark/regexp2/v2"
)

// ErrTime is what Test returns for an expression that tries so many ways to match a name that its time is over.
var ErrTime = errors.New("the expression takes too long")

// timeLimit is for one match. Of expressions that people write for names, a match takes some microseconds, so this allows for
// a busy machine; a client that chooses names must not be able to keep a processor busy.
const timeLimit = 250 * time.Millisecond

// errAlternative is said of a look-ahead with an alternative outside of a group behind it.
var errAlternative = errors.New("error parsing regexp: a look-ahead followed by an alternative is not supported")

// mayBePerl reports whether a compile error may come from valid Perl syntax that package regexp does not support.
func mayBePerl(err error) bool {
	if errors.Is(err, errAlternative) {
		return true
	}
	var wrong *grammar.Error
	if !errors.As(err, &wrong) {
		return false
	}
	switch wrong.Code {
	case grammar.ErrInvalidPerlOp, grammar.ErrInvalidEscape, grammar.ErrInvalidNamedCapture, grammar.ErrInvalidRepeatOp, grammar.ErrInvalidRepeatSize:
		return true
	}
	return false
}

// backtrack compiles what package regexp cannot, with an engine that goes back and tries again, or returns nil. It reads
// an expression as package regexp does where both can, so that adding a look-ahead changes nothing else.
func backtrack(source string) *regexp2.Regexp {
	if !utf8.ValidString(source) {
		return nil
	}
	// In this mode the engine takes an escape that it does not know for a plain letter; in its own it refuses it.
	if _, err := regexp2.Compile(strings.ReplaceAll(source, "(?P<", "(?<")); err != nil || hasNewerEscape(source) {
		return nil
	}
	expression, err := regexp2.Compile(source, regexp2.RE2)
	if err != nil {
		return nil
	}
	expression.MatchTimeout = timeLimit
	return expression
}

// hasNewerEscape finds those that the engine knows in its own mode only.
func hasNewerEscape(source string) bool {
	for i := 0; i+1 < len(source); i++ {
		if source[i] != '\\' {
			continue
		}
		if i++; source[i] == 'R' || source[i] == 'X' {
			return true
		}
	}
	return false
}
