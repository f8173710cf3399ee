package forward

import (
	"context"
	"errors"
)

// Run forwards messages until the source or a hook fails, the meter's limit is reached (it then returns nil), or ctx ends. It tries the
// destination again by itself. When ctx ends, messages on their way get a moment to be confirmed and acknowledged.
func Run(ctx context.Context, source OpenSource, destination OpenDestination, options Options) error {
	return errors.ErrUnsupported
}
