"""Runs scenarios of backups and tiered storage with real processes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "flights-year": Scenario(".scenarios.flights.compare", "flights-2013.csv.zst"),
    "flights-january": Scenario(".scenarios.flights.compare", "flights-2013-01.csv.zst"),
    "keys-model": Scenario(".scenarios.keys_model.reads_agree"),
    "store-s3": Scenario(".scenarios.stores.life_in_s3"),
    "store-azure": Scenario(".scenarios.stores.life_in_azure"),
    "store-gcs": Scenario(".scenarios.stores.life_in_gcs"),
    "store-folder": Scenario(".scenarios.stores.life_in_a_folder"),
    "memory": Scenario(".scenarios.memory.stays_flat"),
    "wrong-key-gcs": Scenario(".scenarios.outages.wrong_gcs_key"),
    "wrong-key-azure": Scenario(".scenarios.outages.wrong_azure_key"),
    "renewed-key": Scenario(".scenarios.outages.renewed_key"),
    "archived-object": Scenario(".scenarios.outages.archived_object"),
    "private-ca": Scenario(".scenarios.connections.private_authority"),
    "platform-options": Scenario(".scenarios.connections.platform_options"),
    "missing-bucket": Scenario(".scenarios.outages.missing_bucket"),
}

if __name__ == "__main__":
    main("tiering", __doc__, SCENARIOS)
