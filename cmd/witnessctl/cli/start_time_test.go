package cli

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParse(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2027, 3, 27, 12, 0, 0, 0, berlin) // the day before daylight saving time begins
	for text, want := range map[string]string{
		"+90m": "03-27 12:30", "13:00": "03-27 12:00", "12:00": "03-28 10:00", "4:00": "03-28 02:00",
		"2027-04-01 02:00": "04-01 00:00", "2027-04-01T02:00Z": "04-01 02:00", "2027-04-01T02:00:00-05:00": "04-01 07:00",
		"": "", "2h": "", "25:00": "", "2027-04-01": "", "2027-02-30 02:00": "",
	} {
		at, err := parseStartTime(text, now)
		if got := at.UTC().Format("01-02 15:04"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: %s, %v; want %q", text, got, err, want)
		}
	}
}
