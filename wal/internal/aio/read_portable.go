//go:build !linux || portable

package aio

import "errors"

// Read is unsupported.
func Read([]Part) error { return errors.ErrUnsupported }
