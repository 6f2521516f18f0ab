package browser_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// For the manual's screenshots, run witnessctl demo --engine postgres, enter "crash db1", "wait", "lose db1",
// "sleep 40s", "lose db2" and "start db1", and pass the console's URL.
var playgroundURL = flag.String("docs", "", "write the manual's screenshots to docs/images, from the console at this `URL`")

// For the README's screenshot, enter only "crash db1" and "wait".
var healthyURL = flag.String("readme", "", "write the README's screenshot to docs/images, from the console at this `URL`")

const (
	desktopWidth = 1280
	phoneWidth   = 390
	incidentPath = "/incidents/0a1b2c3d-9?pair=sales"
)

// TestPictures checks that every screen fits a desktop and a phone: healthy, in an incident, and without a quorum.
// Screenshots are saved in the directory that SCREENSHOTS names, if any.
func TestPictures(t *testing.T) {
	s := openWith(t, (*fixture).loadExample)
	if *playgroundURL != "" {
		s.saveForDocs("overview", *playgroundURL, "light", "#its-map")
		s.saveForDocs("pair", s.value("location.origin")+"/pairs/sales", "light", "#its-hour")
		s.saveForDocs("incident", s.value(`document.querySelector(".epochs a").href`), "dark", "#its-steps")
	}
	if *healthyURL != "" {
		s.saveForDocs("healthy", *healthyURL, "light", "#its-map")
	}
	s.run(chromedp.Navigate(s.address + "/enter?key=secret"))
	s.waitUntil(`document.querySelector("#pair-wiki .good")`)
	s.checkScreens("healthy", "/", "/pairs/sales", "/pairs", "/pairs?by=site", "/hosts", "/hosts/db1", "/witness",
		"/campaigns", "/campaigns/drain-k3x", "/hosts/db1/drain", "/pairs/sales/switchover", "/pairs/sales/pull-plug")
	s.run(chromedp.Navigate(s.address + "/pairs/sales"))
	if s.value(`getComputedStyle(document.getElementById("do-pull-plug")).color`) ==
		s.value(`getComputedStyle(document.getElementById("do-drill")).color`) {
		t.Error("pulling the plug looks like any other action")
	}

	s.breakHosts()
	s.run(chromedp.Navigate(s.address))
	s.waitUntil(heading + `.includes("1 pair of 7 down, 1 cluster of 1 may be down")`)
	s.checkScreens("incident", "/", "/pairs/orders", "/pairs/orders/failover", "/incidents", incidentPath,
		"/clusters", "/clusters/pve")

	s.loseQuorum()
	s.waitUntil(`document.getElementById("old").textContent.includes("stored state")`)
	s.checkScreens("leaderless", "/", "/pairs/sales", "/pairs", "/hosts", "/witness", "/incidents")
	s.expectNoConsoleErrors()
}

// checkScreens opens pages at both widths, in alternating color schemes.
func (s *fixture) checkScreens(scene string, paths ...string) {
	s.t.Helper()
	for i, path := range paths {
		s.run(chromedp.Navigate(s.address + path))
		for j, width := range []int64{desktopWidth, phoneWidth} {
			s.setScreen([]string{"light", "dark"}[(i+j)%2], width)
			if got := get(s, chromedp.Evaluate[int64]("document.documentElement.scrollWidth")); got > width {
				s.t.Errorf("%s, %s: the page is %d pixels wide on a screen of %d", scene, path, got, width)
			}
			if dir := os.Getenv("SCREENSHOTS"); dir != "" {
				s.saveScreenshot(filepath.Join(dir, fmt.Sprintf("%s-%02d-%d.png", scene, i, width)), width, "#main")
			}
		}
	}
}

func (s *fixture) setScreen(scheme string, width int64) {
	s.t.Helper()
	if _, err := chromedp.Call(s.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	}); err != nil {
		s.t.Fatal(err)
	}
	s.run(chromedp.EmulateViewport(width, 900))
}

func (s *fixture) saveForDocs(name, url, scheme, last string) {
	s.t.Helper()
	s.setScreen(scheme, desktopWidth)
	s.run(chromedp.Navigate(url))
	s.waitUntil(fmt.Sprintf("document.querySelector(%q)", last))
	s.saveScreenshot("../../../docs/images/console-"+name+".png", desktopWidth, last)
}

// saveScreenshot saves the page down to the element that the selector last finds.
func (s *fixture) saveScreenshot(file string, width int64, last string) {
	s.t.Helper()
	bottom := fmt.Sprintf("Math.floor(document.querySelector(%q).getBoundingClientRect().bottom) + 15", last)
	s.run(chromedp.EmulateViewport(width, get(s, chromedp.Evaluate[int64](bottom))))
	if err := os.WriteFile(file, get(s, chromedp.CaptureScreenshot()), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

// TestPhone checks that the first screen of a phone has a menu of one line, and a pair.
func TestPhone(t *testing.T) {
	s := openWith(t, (*fixture).loadExample)
	s.run(chromedp.EmulateViewport(phoneWidth, 844), chromedp.Navigate(s.address+"/enter?key=secret"))
	s.waitUntil(`document.querySelector("#pair-wiki .good")`)
	if lines := s.value(`new Set([...document.querySelectorAll("header nav a")].map(a => a.offsetTop)).size`); lines != "1" {
		t.Errorf("the menu has %s lines", lines)
	}
	if s.value(`document.querySelector(".pairs tbody th").getBoundingClientRect().bottom < innerHeight`) != "true" {
		t.Error("no pair is on the first screen")
	}
}

// TestTimeZone checks that the chosen zone applies to other pages too.
func TestTimeZone(t *testing.T) {
	t.Setenv("TZ", "Asia/Tokyo") // the browser's
	s := openWith(t, (*fixture).loadExample)
	s.run(chromedp.Navigate(s.address+"/enter?key=secret"), chromedp.Focus(chromedp.CSS("#zone")), chromedp.KeyEvent("a"))
	s.waitUntil(`document.getElementById("at").textContent.endsWith("21:00:00 JST")`)
	s.run(chromedp.Navigate(s.address + "/incidents"))
	s.waitUntil(`document.querySelector(".when").textContent.endsWith("20:37:56 JST")`)
	s.expectNoConsoleErrors()
}
