package conf

import (
	"strings"
	"testing"
	"time"
)

func TestRetentionOf(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		options, inherited string
		want               Retention
	}{
		{"", "", Retention{Expiry: 10 * day, SetByAgent: true, Disposable: true}},
		{"--log_bin=witness-bin", "3600", Retention{Expiry: 10 * day, SetByAgent: true, Disposable: true}},
		{"--log_bin=witness-bin", "0", Retention{SetByAgent: true}},
		{"--log_bin=witness-bin", "2592000", Retention{Expiry: 30 * day, SetByAgent: true}},
		{"--log-bin", "864000", Retention{}},
		{"--log_bin=shop --log_bin=witness-bin", "", Retention{}},
		{"--expire_logs_days=1.5", "", Retention{Expiry: 36 * time.Hour, Disposable: true}},
		{"--log_bin=shop --expire-logs-days=3 --loose-binlog_expire_logs_seconds=60", "0", Retention{Expiry: time.Minute}},
		{"--log_bin=shop --binlog_expire_logs_seconds=1M", "", Retention{}},
	} {
		if got := RetentionOf(strings.ReplaceAll(c.options, " ", "\n"), c.inherited); got != c.want {
			t.Errorf("%q with %q from the primary: got %+v, want %+v", c.options, c.inherited, got, c.want)
		}
	}
}
