package platform

import (
	"errors"
	"syscall"
)

// IsDiskFull reports whether a write has failed because the disk is full, or a quota is used up.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
