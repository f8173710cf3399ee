package cluster

import (
	"errors"
	"fmt"
)

// ErrRefused is matched by the errors of Transfer and Remove that have changed nothing.
var ErrRefused = errors.New("refused")

type refusal string

func (e refusal) Error() string      { return string(e) }
func (refusal) Is(target error) bool { return target == ErrRefused }

func refuse(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }
