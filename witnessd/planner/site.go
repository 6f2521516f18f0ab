package planner

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// resolveSites validates the pairs, the targets and the lost site of a site switch or a site failover.
func resolveSites(o campaign.Order, req Request, all []leader.PairSnapshot) (_ campaign.Order, bad *pair.Refusal) {
	switch {
	case req.To == "":
		return o, apierr.BadRequest("specify it, such as --to site=south", "the target is missing")
	case len(req.Pairs) > 0 && len(req.Where) > 0:
		return o, apierr.BadRequest("specify one or the other", "both pairs and hosts were specified")
	case len(req.Pairs) > 0:
		o, bad = resolvePairs(o, req.Pairs, all)
	default:
		o.Hosts, bad = selectHosts(req.Where, all)
	}
	if bad != nil {
		return o, bad
	}
	var off []pair.HostID
	if o.Kind == campaign.SiteFailover && req.SiteOff != "" {
		o.SiteOff = "site=" + strings.TrimPrefix(req.SiteOff, "site=")
		if off, bad = selectHosts([]string{o.SiteOff}, all); bad != nil {
			return o, bad
		}
	}
	targets, bad := selectHosts([]string{req.To}, all)
	for _, host := range off {
		if _, both := slices.BinarySearch(targets, host); both {
			return o, apierr.BadRequest("name the lost site with --site-off, and the surviving one with --to",
				"the target includes %s, which --site-off declares to be off", host)
		}
	}
	for _, host := range o.Hosts {
		if _, both := slices.BinarySearch(targets, host); both {
			return o, apierr.BadRequest("specify another target", "the target includes %s, which the pairs are to leave", host)
		}
	}
	o.To = req.To
	return o, bad
}
