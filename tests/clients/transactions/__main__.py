"""Runs scenarios of transactions with real clients and real processes."""

from scenario.runner import Scenarios, main

from . import readers, shop
from .bank import planted
from .bank.run import transfers_are_atomic
from .pipeline.run import each_input_has_one_output

SCENARIOS: Scenarios = {
    "checker": planted.each_anomaly_is_found,
    # A run with an even seed has no Obelisk.
    "bank": lambda site: transfers_are_atomic(2 * site.seed - 1, site),
    "bank-without-obelisk": lambda site: transfers_are_atomic(2 * site.seed, site),
    "pipeline": lambda site: each_input_has_one_output(site.seed, site),
    "readers": readers.only_committed_records_are_read,
    "restored-shop-minio": shop.each_order_has_its_outputs,
}

if __name__ == "__main__":
    main("transactions", __doc__, SCENARIOS)
