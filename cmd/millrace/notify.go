package main

import (
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"
)

// These functions report the broker's state to a service manager that sets NOTIFY_SOCKET, as systemd does for Type=notify.
// Without that variable they do nothing.
//
// There is no watchdog ping. A ping that does not check the broker proves only that the process runs, and one that does
// would get a broker killed while it waits for a slow disk.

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
