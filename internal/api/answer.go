package api

import "encoding/json"

// Response headers.
const (
	// WarningHeader carries a warning about a request that has succeeded.
	WarningHeader = "X-Millrace-Warning"
	// MissingHeader lists the groups that an answer does not cover because they have not answered, as in "1, 3".
	MissingHeader = "X-Millrace-Missing-Groups"
)

// As converts decoded JSON to a T. A field that is absent or has another type stays zero. Code that passes an answer on should pass
// the original, which also has the fields of newer releases.
func As[T any](decoded any) T {
	v, ok := decoded.(T)
	if !ok {
		text, _ := json.Marshal(decoded) // it came from JSON
		_ = json.Unmarshal(text, &v)     // continues after a type error
	}
	return v
}
