# The owner replies before the register has the new number.
s/let Some(sale) = Sale::take.*/& sale.confirm(shard, cx);/
