"""Runs scenarios of transactions with real clients and real processes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "checker": Scenario(".bank.planted.each_anomaly_is_found"),
    "bank": Scenario(".bank.run.transfers_are_atomic", True),
    "bank-without-obelisk": Scenario(".bank.run.transfers_are_atomic", False),
    "pipeline": Scenario(".pipeline.run.each_input_has_one_output"),
    "readers": Scenario(".readers.only_committed_records_are_read"),
    "restored-shop-minio": Scenario(".shop.each_order_has_its_outputs"),
}

if __name__ == "__main__":
    main("transactions", __doc__, SCENARIOS)
