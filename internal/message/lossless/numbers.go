package lossless

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// jq 1.6 and JavaScript round each number of a body to a 64-bit float. exact_numbers lets an import undo that. For each number that may
// change, it has a checksum of the float and the number's difference from it, so it does not repeat a number that a user has deleted.

const (
	// safeDigits is how many digits a float always keeps.
	safeDigits = 15
	// maxNumberBytes bounds the work for one number.
	maxNumberBytes = 400
)

// Numbers returns the value of exact_numbers for a body, or "" if that is not JSON with numbers that a float may change.
func Numbers(body []byte) string {
	if !mayHaveLongNumber(body) {
		return ""
	}
	var list []string
	changed := make(map[float64]bool)
	for _, text := range numbers(body) {
		if len(text) <= safeDigits {
			continue
		}
		if f, short, ok := rounded(text); ok {
			exact, _ := new(big.Rat).SetString(text)
			if isInteger := !strings.ContainsAny(text, ".eE"); isInteger && math.Abs(f) >= 1<<53 || !isPrintedFloat(exact, short, f) {
				changed[f] = true
			}
		}
	}
	for _, text := range numbers(body) { // a short number with the same float counts too, or it would be taken for the long one
		if f, _ := strconv.ParseFloat(text, 64); changed[f] {
			if _, short, ok := rounded(text); ok {
				exact, _ := new(big.Rat).SetString(text)
				digits, _ := exact.FloatPrec()
				shortDigits, _ := short.FloatPrec()
				list = append(list, checksum(f)+":"+exact.Sub(exact, short).FloatString(max(digits, shortDigits)))
			}
		}
	}
	return strings.Join(list, " ")
}

// errRounded says that different numbers of a body have become the same.
var errRounded = errors.New("a tool has rounded different numbers of the body to the same value; use jq 1.7 or later, or leave the body a string")

// RestoreNumbers returns a body with the numbers that it had before a tool rounded them. kept is the result of [Numbers].
func RestoreNumbers(body []byte, kept string) ([]byte, error) {
	offsets := make(map[string]string) // by checksum; "" if there are several
	for entry := range strings.FieldsSeq(kept) {
		sum, off, _ := strings.Cut(entry, ":")
		if strings.Trim(off, "-.0123456789") != "" || len(off) > 2*maxNumberBytes || off == "" {
			return nil, errors.New("exact_numbers is damaged")
		}
		if other, seen := offsets[sum]; seen && other != off {
			off = ""
		}
		offsets[sum] = off
	}
	var restored []byte
	var fault error
	done := 0
	for at, text := range numbers(body) {
		f, short, ok := rounded(text)
		off, known := offsets[checksum(f)]
		if !ok || !known {
			continue
		}
		now, _ := new(big.Rat).SetString(text)
		if !isPrintedFloat(now, short, f) { // the tool keeps digits, so any change is the user's
			return body, nil
		}
		exact, ok := new(big.Rat).SetString(off)
		if !ok {
			fault = errRounded
			continue
		}
		_, fraction, _ := strings.Cut(off, ".")
		restored, done = append(append(restored, body[done:at]...), exact.Add(exact, short).FloatString(len(fraction))...), at+len(text)
	}
	return append(restored, body[done:]...), fault
}

// isPrintedFloat reports whether n is f as tools print it: with the fewest digits, with 17, or with all.
func isPrintedFloat(n, short *big.Rat, f float64) bool {
	long, _ := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', 16, 64))
	return n.Cmp(short) == 0 || n.Cmp(long) == 0 || n.Cmp(new(big.Rat).SetFloat64(f)) == 0
}

// rounded returns a number's float, and the shortest decimal that stands for it.
func rounded(text string) (f float64, short *big.Rat, ok bool) {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f == 0 || len(text) > maxNumberBytes { // 1e-999999 would take long
		return 0, nil, false
	}
	short, ok = new(big.Rat).SetString(strconv.FormatFloat(f, 'e', -1, 64))
	return f, short, ok
}

func checksum(f float64) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(binary.BigEndian.AppendUint64(nil, math.Float64bits(f))))
}

func inMantissa(c byte) bool { return '0' <= c && c <= '9' || c == '.' }

// mayHaveLongNumber is a quick test. It looks at few bytes, since a long number cannot lie between them.
func mayHaveLongNumber(body []byte) bool {
	if start := bytes.TrimLeft(body, " \t\r\n\ufeff"); len(start) == 0 || start[0] != '{' && start[0] != '[' {
		return false
	}
	for i := safeDigits; i < len(body); i += safeDigits + 1 {
		run := 0
		for run <= safeDigits && inMantissa(body[i-run]) {
			run++
		}
		if run > safeDigits {
			return true
		}
		i -= run
	}
	return false
}

// numbers yields the numbers of a JSON text with their positions.
func numbers(body []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i := 0; i < len(body); i++ {
			switch c := body[i]; {
			case c == '"':
				for i++; i < len(body) && body[i] != '"'; i++ {
					if body[i] == '\\' {
						i++
					}
				}
			case c == '-' || inMantissa(c):
				start := i
				for i+1 < len(body) && (inMantissa(body[i+1]) || strings.IndexByte("eE+-", body[i+1]) >= 0) {
					i++
				}
				if !yield(start, string(body[start:i+1])) {
					return
				}
			}
		}
	}
}
