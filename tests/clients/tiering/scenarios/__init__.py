"""The scenarios by name."""

from collections.abc import Callable
from functools import partial

from scenario.site import Site

from ..servers.azure import Azure
from ..servers.folder import Folder
from ..servers.gcs import Gcs
from ..servers.s3 import S3
from . import connections, flights, keys_model, memory, outages, stores

SCENARIOS: dict[str, Callable[[Site], None]] = {
    "flights-year": partial(flights.compare, file="flights-2013.csv.zst"),
    "flights-january": partial(flights.compare, file="flights-2013-01.csv.zst"),
    "keys-model": keys_model.reads_agree,
    "store-s3": partial(stores.life_of_a_log, start_store=S3),
    "store-azure": partial(stores.life_of_a_log, start_store=Azure),
    "store-gcs": partial(stores.life_of_a_log, start_store=Gcs),
    "store-folder": partial(stores.life_of_a_log, start_store=Folder),
    "memory": memory.stays_flat,
    "wrong-key-gcs": outages.wrong_gcs_key,
    "wrong-key-azure": outages.wrong_azure_key,
    "renewed-key": outages.renewed_key,
    "archived-object": outages.archived_object,
    "private-ca": connections.private_authority,
    "platform-options": connections.platform_options,
    "missing-bucket": outages.missing_bucket,
}
