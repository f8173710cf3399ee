package main

import (
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"
)

// A service manager that starts us with the variable NOTIFY_SOCKET, as systemd does for units of Type=notify, is told what
// the broker does. Without it these functions do nothing.
//
// There is no ping for a watchdog. One that does not ask the broker would prove only that the process runs; one that does
// would have a broker killed that waits for a slow disk.

// notifyReady says that clients are served.
func notifyReady(logger *slog.Logger) { notify(logger, daemon.SdNotifyReady) }

// notifyStopping says that the broker is about to end, for whatever reason.
func notifyStopping(logger *slog.Logger) { notify(logger, daemon.SdNotifyStopping) }

// notifyReload says that settings are read again, and when that is over. The time lets systemd tell this reload from an
// earlier one, which it wants of units of Type=notify-reload.
func notifyReload(logger *slog.Logger, reload func()) {
	notify(logger, daemon.SdNotifyReloading+"\n"+daemon.SdNotifyMonotonicUsec())
	reload()
	notifyReady(logger)
}

func notify(logger *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		logger.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
