// Package space says how many more bytes a data folder may take. The alarm, the log, the history and the cluster's reports all ask one [Meter].
//
// statfs knows neither btrfs's quota groups nor the user quotas of ext4 and XFS. So the meter also learns from writes that the disk has
// refused. It keeps that in memory only, and starts no goroutines.
//
//	meter := space.NewMeter(data, wal.Free)
//	log := wal.Config{Disk: wal.Disk{Free: meter.Free, Refused: meter.Refused}}
package space
