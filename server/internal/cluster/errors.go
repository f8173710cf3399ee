package cluster

import "errors"

// ErrRefused is matched by the errors of a transfer or a removal that changed nothing.
var ErrRefused = errors.New("refused")
