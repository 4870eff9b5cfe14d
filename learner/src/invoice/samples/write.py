"""Writes the Parquet files of the tests with pyarrow, so that no library reads only its own files."""

from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

HERE = Path(__file__).parent

# A Cost and Usage Report 2.0, with a map before the columns that are read.
pq.write_table(pa.table({
    "product": pa.array([[("region", "us-east-1"), ("a", "b")], []], pa.map_(pa.string(), pa.string())),
    "line_item_usage_account_id": ["1"] * 2,
    "line_item_line_item_type": ["Usage"] * 2,
    "line_item_usage_start_date": [datetime(2026, 1, 1)] * 2,
    "line_item_usage_end_date": [datetime(2026, 1, 2)] * 2,
    "line_item_product_code": ["AmazonS3", "AmazonEC2"],
    "line_item_usage_type": ["TimedStorage-ByteHrs", "BoxUsage:t3.micro"],
    "line_item_operation": ["StandardStorage", "RunInstances"],
    "line_item_resource_id": ["photos", None],
    "line_item_usage_amount": [1000.0, 24.0],
    "line_item_currency_code": ["USD"] * 2,
    "line_item_unblended_cost": [23.0, 0.2496],
}), HERE / "amazon.parquet", use_deprecated_int96_timestamps=True, store_schema=False, write_statistics=False)

MONEY = pa.decimal128(38, 18)
pq.write_table(pa.table({
    "date": [date(2026, 1, 1)] * 2,
    "meterCategory": ["Storage"] * 2,
    "meterSubCategory": ["Tiered Block Blob"] * 2,
    "meterName": ["Cool LRS Data Stored"] * 2,
    "chargeType": ["Usage", "Refund"],
    "quantity": pa.array([Decimal(100), None], MONEY),
    "unitOfMeasure": ["1 GB/Month"] * 2,
    "costInBillingCurrency": pa.array([Decimal("1.52"), Decimal("-0.5")], MONEY),
    "billingCurrency": ["USD"] * 2,
}), HERE / "azure.parquet", store_schema=False, write_statistics=False)
